#!/bin/bash
# redis-cli and curl with TLS, as the user `shop`: repeats what an application does until standard input ends.
# Arguments: `plain`, `cluster` or `http`, and addresses. After a failure the next address is tried.
# Variables: CA_FILE and SHOP_PASSWORD.
set -u

mode=$1
addresses=()
# redis-cli tries only the first address of a name.
for address in "${@:2}"; do
  while read -r host kind _; do
    [[ $kind == STREAM ]] && addresses+=("$host:${address##*:}")
  done < <(getent ahostsv4 "${address%:*}")
done
address=${addresses[0]}

# Writes the value $2 to the key $1, and prints what a read of the key then returns.
write_and_read() {
  local host=${address%:*} port=${address##*:} flags=() output
  if [[ $mode == http ]]; then
    flags=(--silent --show-error --fail --fail-early --noproxy '*' --max-time 2 --cacert "$CA_FILE" --user "shop:$SHOP_PASSWORD")
    curl --disable "${flags[@]}" --request PUT --data-binary "$2" --output /dev/null "https://$address/v1/kv/$1" \
      --next "${flags[@]}" "https://$address/v1/kv/$1"
    return
  fi
  [[ $mode == cluster ]] && flags=(-c)
  output=$(printf 'SET %s %s\nGET %s\n' "$1" "$2" "$1" \
    | REDISCLI_AUTH=$SHOP_PASSWORD redis-cli "${flags[@]}" -h "$host" -p "$port" --tls --cacert "$CA_FILE" --user shop)
  # redis-cli succeeds whatever the replies are. An error has a space, and a value has none.
  output=$(grep -v '^-> Redirected' <<<"$output")
  [[ $output == OK$'\n'* && $output != *' '* ]] || { echo "$output" >&2; return 1; }
  echo "${output#OK$'\n'}"
}

now_ms() {
  now=$((${EPOCHREALTIME//[!0-9]/} / 1000))
}

steps=0 failed=0 longest=0 last=
# The pause is longer than that of other applications, because each step starts a process. A status above 128 is the timeout.
while read -r -t 0.1; (($? > 128)); do
  steps=$((steps + 1))
  if ! value=$(write_and_read "tools-$mode:$steps" "value-$steps"); then
    failed=$((failed + 1))
    address=${addresses[failed % ${#addresses[@]}]}
    continue
  fi
  [[ $value == "value-$steps" ]] || { echo "step $steps has read $value" >&2; exit 1; }
  now_ms
  [[ $last ]] || echo ready
  longest=$((now - ${last:-now} > longest ? now - ${last:-now} : longest))
  last=$now
done
now_ms
echo "done $((now - ${last:-0} > longest ? now - ${last:-0} : longest)) $steps $failed"
