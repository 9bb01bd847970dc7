#!/bin/sh
# Provider of servers for automatic scaling with systemd: starts and stops instances of a unit on this machine, for a
# cluster whose servers all run here. Members come back after a reboot, and a request that is repeated has the same effect
# as one. The name of an instance is its cluster port. The unit `clockwise@.service`:
#
#   [Unit]
#   Wants=network-online.target
#   After=network-online.target
#
#   [Service]
#   Environment=CLOCKWISE_PORT=%i CLOCKWISE_DATA=/var/lib/clockwise/%i
#   EnvironmentFile=/etc/clockwise/common.env
#   EnvironmentFile=-/var/lib/clockwise/%i.env
#   ExecStart=/usr/local/bin/clockwise start
#   Restart=on-failure
#
#   [Install]
#   WantedBy=multi-user.target
#
# Start the first servers with `systemctl enable --now clockwise@7001` and so on. The script needs jq, and the right to
# enable, start, disable and stop units. The ports 1000 below, and 1000 and 2000 above an instance's port must be free as
# well.
set -eu

first=${FIRST_PORT:-7001}
last=${LAST_PORT:-7099}
dc=${CLOCKWISE_DC:-dc1}
data=${DATA:-/var/lib/clockwise}

request=$(cat)

from_request() {
    printf %s "$request" | jq -r "$1"
}

fail() {
    echo "$1" >&2
    exit 1
}

# All instances advertise the same host as the one that calls.
host=${CLOCKWISE_ADVERTISE_HOST:-$(from_request '.host // (.seeds[0] // empty | sub(":[0-9]+$"; ""))')}
host=${host:-${CLOCKWISE_HOST:-127.0.0.1}}
case $host in
\[*) ;;
*:*) host="[$host]" ;;
esac

# Another machine may have a server with the same port, and this one's data must stay.
is_here() {
    case ${1##*:} in
    '' | *[!0-9]*) return 1 ;;
    esac
    [ "${1%:*}" = "$host" ]
}

# Whether a new server can have this port.
is_free() {
    [ "$(from_request "any(.members[]?; endswith(\":$1\"))")" = false ] || return 1
    [ -e "$data/$1" ] || return 0
    # An instance that an earlier call has started, and that is no member, is named again. Any other folder may belong
    # to a server that is only stopped for a while.
    [ "$(from_request 'has("members")')" = true ] && [ -e "$data/$1.env" ] && systemctl is-active --quiet "clockwise@$1"
}

start() {
    mkdir -p "$data" && echo "CLOCKWISE_SEEDS=$seeds" >"$data/$1.env" || return 1
    systemctl enable --now "clockwise@$1" >&2 && return
    # It may be enabled though it did not start, and must not appear at the next boot.
    systemctl disable --now "clockwise@$1" >&2
    return 1
}

case $(from_request .action) in
start)
    others=$(printf %s "$request" | jq -r --arg dc "$dc" '[.dcs[].dc | select(. != $dc)] | join(", ")')
    [ -z "$others" ] || fail "this machine is in $dc, and servers are wanted in $others"
    count=$(from_request .count)
    seeds=$(from_request '.seeds | join(",")')
    # The names of the started servers. Fewer than wanted are better than none, and are not forgotten after an error.
    set --
    why="all ports from $first to $last are taken"
    port=$first
    while [ $# -lt "$count" ] && [ "$port" -le "$last" ]; do
        if is_free "$port"; then
            if ! start "$port"; then
                why="clockwise@$port does not start: see journalctl -u clockwise@$port"
                break
            fi
            set -- "$@" "$host:$port"
        fi
        port=$((port + 1))
    done
    [ $# -gt 0 ] || fail "$why"
    printf '%s\n' "$@" | jq -Rnc '{servers: [inputs]}'
    ;;
may-stop)
    server=$(from_request .candidate)
    if is_here "$server" && systemctl is-active --quiet "clockwise@${server##*:}"; then
        echo '{"allowed":true}'
    else
        echo '{"allowed":false,"reason":"it is not an instance of clockwise@.service on this machine"}'
    fi
    ;;
stop)
    # An IPv6 address in brackets is no pattern.
    set -f
    for server in $(from_request '.servers[]'); do
        is_here "$server" || fail "$server is not on this machine, $host"
        port=${server##*:}
        systemctl disable --now "clockwise@$port" >&2
        rm -rf "${data:?}/${port:?}" "$data/$port.env"
    done
    ;;
*)
    fail "unknown action in: $request"
    ;;
esac
