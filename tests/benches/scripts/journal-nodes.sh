#!/bin/bash
# `make bench WHAT=journal-nodes`: the journal in a cluster (`replicas`), and at a start after a kill (`start`).
# The arguments after the program choose the parts.
set -euo pipefail
tidegate=$1 folder=$(mktemp -d) port=${PORT:-18280} pids=(); shift
stop() { [ ${#pids[@]} = 0 ] || kill "$@" "${pids[@]}"; wait 2>/dev/null; pids=(); }
trap 'stop; rm -rf "$folder"' EXIT
export TIDEGATE_SERVER=http://127.0.0.1:$port
ulimit -n hard

sum_of() { curl -s "http://127.0.0.1:$1/metrics" | awk -v series="^$2" '$0 ~ series { sum += $NF } END { printf "%.0f", sum }'; }
healthy() { "$tidegate" cluster health --exit-when-healthy --timeout 120s -q >/dev/null 2>&1; }
serve() { "$tidegate" serve --data-dir "$folder/node" --listen "127.0.0.1:$port" "$@" >>"$folder/log" 2>&1 & pids+=($!); }
produce() { "$tidegate" bench produce --no-verify -q "$@"; }
small=(--topic t --form raw --connections 256 --record-bytes 256)

# Three nodes, 1,000 partitions with three replicas, without and with the journal.
replicas() {
    for _ in $(seq "${ROUNDS:-2}"); do for bytes in 0 268435456; do
        TIDEGATE_JOURNAL_BYTES=$bytes "$tidegate" dev --nodes 3 --port "$port" --data-dir "$folder/cluster" >"$folder/log" & pids+=($!)
        healthy; "$tidegate" topic create t -p 1000 -r 3 >/dev/null; healthy
        produce "${small[@]}" --duration 3s >/dev/null
        counts() { for node in 0 1 2; do echo "$(sum_of $((port + node)) "$1")"; done | xargs; }
        local before="$(counts tidegate_log_fsync_seconds_count) $(counts tidegate_topic_records_in_total)"
        echo "journal.bytes=$bytes: $(produce "${small[@]}" --duration 8s | xargs)"
        echo "$before $(counts tidegate_log_fsync_seconds_count) $(counts tidegate_topic_records_in_total)" | awk '{
            thousands = ($10 + $11 + $12 - $4 - $5 - $6) / 1000
            printf "  syncs for 1,000 appends, by node: %.0f %.0f %.0f\n", ($7 - $1) / thousands, ($8 - $2) / thousands, ($9 - $3) / thousands }'
        stop; rm -rf "$folder/cluster"
    done; done
}

# A node frees a file when it begins the third, so a journal of twice the size is needed to replay 256 MB.
start() {
    for partitions in 1000 5000; do
        serve --set journal.bytes=536870912; healthy; "$tidegate" topic create t -p $partitions >/dev/null
        while (($(sum_of "$port" tidegate_journal_used_bytes) < 250000000)); do produce "${small[@]}" --duration 300ms --warmup 0s >/dev/null; done
        echo "$partitions partitions, $(sum_of "$port" tidegate_journal_used_bytes) bytes in the journal"
        for signal in KILL TERM; do
            stop -$signal
            local begun=$EPOCHREALTIME
            serve --set journal.bytes=536870912
            until curl -sf -o /dev/null "$TIDEGATE_SERVER/readyz"; do kill -0 "${pids[0]}"; sleep 0.05; done
            awk -v seconds="$EPOCHREALTIME" -v begun="$begun" -v signal=$signal \
                '/VmHWM/ { printf "  after SIG%s: ready in %.1f s, at most %.0f MiB\n", signal, seconds - begun, $2 / 1024 }' "/proc/${pids[0]}/status"
        done
        stop -KILL; rm -rf "$folder/node"
    done
}

for part in ${*:-replicas start}; do "$part"; done
