#!/bin/sh
# Provider of servers for automatic scaling on Kubernetes: changes the replicas of a StatefulSet. It serves one data
# centre. A request that is repeated has the same effect as one.
#
#   clockwise start … --autoscale-command /etc/clockwise/kubernetes.sh
#   clockwise config set autoscale-max 9
#
# It needs kubectl and jq in the image, and a service account that may get and scale the StatefulSet, and get, list, watch
# and delete the pods' volume claims. The pods' --seeds must be the headless service, and their --advertise-host their
# stable name. Leave `replicas` out of manifests that are applied again: a lower number takes members away.
set -eu

set_name=${STATEFULSET:-clockwise}
service=${SERVICE:-clockwise}
port=${CLUSTER_PORT:-7001}
volume=${VOLUME:-data}
dc=${CLOCKWISE_DC:-dc1}

request=$(cat)

# Applies a filter to the request. `pod` makes {number, domain} of the name of a pod, and nothing of other names.
from_request() {
    printf %s "$request" | jq -r --arg set "$set_name" --arg dc "$dc" '
        def pod: select(startswith($set + "-")) | ltrimstr($set + "-")
            | capture("^(?<number>[0-9]+)(?<domain>[.][^:]*)?:[0-9]+$") | .number |= tonumber;
        '"$1"
}

read_replicas() {
    replicas=$(kubectl get statefulset "$set_name" -o jsonpath='{.spec.replicas}') || return 1
    case $replicas in
    '' | *[!0-9]*)
        echo "$set_name has no number of replicas: $replicas" >&2
        return 1
        ;;
    esac
}

fail() {
    echo "$1" >&2
    exit 1
}

veto() {
    jq -nc --arg reason "$1" '{allowed: false, reason: $reason}'
    exit 0
}

case $(from_request .action) in
start)
    others=$(from_request "[.dcs[].dc | select(. != \$dc)] | join(\", \")")
    [ -z "$others" ] || fail "$set_name is in $dc, and servers are wanted in $others"
    read_replicas
    count=$(from_request .count)
    # New pods follow the last member. Those that an earlier call has started are named again.
    last_member=$(from_request '[.members[]? | pod | .number] | max // empty')
    first=$replicas
    if [ -n "$last_member" ]; then
        first=$((last_member + 1))
        [ "$first" -le "$replicas" ] || fail "$set_name-$last_member is a member, but $set_name has $replicas replicas"
        # A claim outlives its pod, and a new server needs an empty data folder.
        number=$replicas
        while [ "$number" -lt $((first + count)) ]; do
            kubectl delete pvc "$volume-$set_name-$number" --ignore-not-found --timeout=60s >&2
            number=$((number + 1))
        done
    fi
    if [ $((first + count)) -gt "$replicas" ]; then
        kubectl scale statefulset "$set_name" --replicas=$((first + count)) >&2
    fi
    # New pods advertise the same domain as the others, such as .clockwise.default.svc.cluster.local.
    domain=$(from_request "[.seeds[]? | pod | .domain // \"\"] | first // \".$service\"")
    jq -nc --arg set "$set_name" --arg domain "$domain" --arg port "$port" \
        --argjson first "$first" --argjson count "$count" \
        '{servers: [range($first; $first + $count) | "\($set)-\(.)\($domain):\($port)"]}'
    ;;
may-stop)
    # Kubernetes takes away only the pod with the highest number, and starts any other one again.
    number=$(from_request '.candidate | pod | .number')
    [ -n "$number" ] || veto "it is not a pod of $set_name"
    # To fail for every candidate would mean that this program does not know the question.
    read_replicas || veto "kubectl cannot read $set_name"
    [ "$number" -eq $((replicas - 1)) ] || veto "$set_name-$((replicas - 1)) is the last pod, and must go first"
    echo '{"allowed":true}'
    ;;
stop)
    others=$(from_request '[.servers[] | select([pod] == [])] | join(", ")')
    [ -z "$others" ] || fail "not pods of $set_name: $others"
    read_replicas
    for number in $(from_request '[.servers[] | pod | .number] | unique | reverse[]'); do
        if [ "$number" -lt "$replicas" ]; then
            [ "$number" -eq $((replicas - 1)) ] ||
                fail "$set_name-$number is not the last pod: $set_name-$((replicas - 1)) must go first"
            replicas=$number
            kubectl scale statefulset "$set_name" --replicas="$replicas" >&2
        fi
        # Also if the pod is gone: an earlier call may have failed here.
        kubectl delete pvc "$volume-$set_name-$number" --ignore-not-found --wait=false >&2
    done
    ;;
*)
    fail "unknown action in: $request"
    ;;
esac
