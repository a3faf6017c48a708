#!/bin/bash
# `make bench WHAT=replicas`: one partition with one and with three replicas, written at its leader and through another
# node, in turn.
set -euo pipefail
tidegate=$1 folder=$(mktemp -d) port=${PORT:-18080} pids=()
trap 'kill "${pids[@]}"; wait; rm -rf "$folder"' EXIT
"$tidegate" dev --nodes 3 --port "$port" --data-dir "$folder/ours" >"$folder/out" & pids+=($!)
export TIDEGATE_SERVER=http://127.0.0.1:$port
"$tidegate" cluster health --exit-when-healthy --timeout 30s -q >/dev/null

# The processor time of these processes, in ticks of 10 ms.
ticks() { for pid; do cut -d ' ' -f 14,15 "/proc/$pid/stat"; done | awk '{ sum += $1 + $2 } END { print sum }'; }

# Arguments: the replicas, how many nodes after the leader the client calls, and the options of the load.
ours() {
    local replicas=$1 step=$2 leader before; shift 2
    "$tidegate" topic create t -p 1 -r "$replicas" >/dev/null
    leader=$("$tidegate" partition list t | awk 'NR == 2 { print $3 }') before=$(ticks $(cat "$folder"/ours/*/pid | xargs))
    echo "tidegate, $replicas replicas, $([ "$step" = 0 ] && echo 'at the leader' || echo forwarded), $*"
    "$tidegate" bench produce --topic t --duration 4s --no-verify -q "$@" --server "http://127.0.0.1:$((port + (leader - 1 + step) % 3))"
    echo "nodes: $(($(ticks $(cat "$folder"/ours/*/pid | xargs)) - before))0 ms of processor time"
    "$tidegate" topic delete t --yes >/dev/null
}

# The bytes that system calls of all nodes copy to or from their memory, for each byte that is produced.
copies() {
    local tracer ours_at calls=read,recvfrom,pread64,preadv2,write,writev,sendto,pwrite64,pwritev
    "$tidegate" topic create t -p 1 -r "$1" >/dev/null
    strace -qq -ff -s 0 -e "trace=$calls,sendfile" -o "$folder/trace" -p "$(cat "$folder"/ours/*/pid | xargs)" & tracer=$!
    ours_at=http://127.0.0.1:$((port + $("$tidegate" partition list t | awk 'NR == 2 { print $3 }') - 1))
    local before=$(sum_of "$ours_at" 'tidegate_topic_bytes_in_total')
    "$tidegate" bench produce --topic t --duration 4s --no-verify -q --form batches --server "$ours_at" >/dev/null
    kill $tracer; wait $tracer || true
    cat "$folder"/trace.* | awk -v produced=$(($(sum_of "$ours_at" 'tidegate_topic_bytes_in_total') - before)) -v replicas="$1" '
        $(NF - 1) == "=" { if (/^sendfile/) sent += $NF; else copied += $NF }
        END { printf "%d replicas, for each byte produced: %.2f copied, %.2f by sendfile\n", replicas, copied / produced, sent / produced }'
    rm "$folder"/trace.*
    "$tidegate" topic delete t --yes >/dev/null
}
sum_of() { curl -s "$1/metrics" | awk -v series="^$2" '$0 ~ series { sum += $NF } END { printf "%.0f", sum }'; }

for _ in $(seq "${ROUNDS:-2}"); do
    sync
    for load in "--form batches" "--form raw --connections 64 --record-bytes 256"; do
        for where in "1 0" "3 0" "3 1"; do ours $where $load; done
    done
done
for node in 0 1 2; do curl -s "http://127.0.0.1:$((port + node))/metrics" | grep '^tidegate_replication_sent'; done
if command -v strace >/dev/null; then copies 1; copies 3; fi
