#!/bin/bash
# `make bench WHAT=journal`: small synced appends over 1, 16 and 1,000 partitions, sent by wrk. The servers take each
# load in turn.
# BASELINE is the path of an older tidegate, and PEER that of durable-streams-server. Both are optional.
# ROUNDS=3, SECONDS_EACH=3, PARTITIONS="1 16 1000" and CONNECTIONS="64 256" change the loads. The data is in TMPDIR.
# Written bytes are those of the whole disk, so nothing else should write to it.
set -euo pipefail
command -v wrk >/dev/null || { echo "this bench needs wrk" >&2; exit 1; }
folder=$(mktemp -d) port=${PORT:-18180} seconds=${SECONDS_EACH:-3} partitions=${PARTITIONS:-1 16 1000} record_bytes=256 servers=()
declare -A pid_of url_of
trap 'kill -9 "${pid_of[@]}" || true; wait 2>/dev/null; rm -rf "$folder"' EXIT
ulimit -n hard

# The arguments of the script are a path with `@` for the partition, the number of partitions, a content type and a file
# with the body.
cat >"$folder/load.lua" <<'END'
local prepared, threads = {}, 0
function setup(thread)
    threads = threads + 1
    thread:set("number", threads)
end
function init(arguments)
    local body = assert(io.open(arguments[4])):read("*a")
    for partition = 0, tonumber(arguments[2]) - 1 do
        local path = arguments[1]:gsub("@", partition)
        table.insert(prepared, wrk.format("POST", path, { ["Content-Type"] = arguments[3] }, body))
    end
    math.randomseed(number)
end
function request() return prepared[math.random(#prepared)] end
function done(summary, latency)
    local errors = summary.errors
    local failed = errors.status + errors.connect + errors.read + errors.write + errors.timeout
    print("result", summary.requests - errors.status, summary.duration, latency:percentile(99), failed)
end
END
value=$(printf "%${record_bytes}s" | tr ' ' x)
printf %s "$value" >"$folder/1.body"
printf '{"records":[%s]}' "$(for _ in $(seq 100); do echo "{\"value\":\"$value\"}"; done | paste -sd ,)" >"$folder/100.body"

call() { curl --silent --show-error --fail --max-time 120 "$@" >/dev/null; }

# Arguments: the server's name, and its command. The server has to listen on $port.
start() {
    local name=$1; shift
    "$@" >"$folder/$name.log" 2>&1 & pid_of[$name]=$!
    servers+=("$name") url_of[$name]=http://127.0.0.1:$port port=$((port + 1))
}

# Repeats a call for 30 s at most, until the server of this name accepts it.
await() {
    local name=$1; shift
    for _ in $(seq 150); do call --max-time 1 "$@" 2>/dev/null && return; sleep 0.2; done
    { echo "$name has not started:"; cat "$folder/$name.log"; } >&2
    exit 1
}

start_tidegate() {
    start "$1" "$2" serve --data-dir "$folder/$1" --listen "127.0.0.1:$port"
    await "$1" "${url_of[$1]}/readyz"
    for count in $(printf '%s\n' $partitions 16 | sort -u); do
        call -X PUT "${url_of[$1]}/v1/topics/of-$count" -d "{\"partitions\":$count}"
    done
}

# A stream of the peer stands for a partition.
start_peer() {
    local create=(-X PUT -H 'Content-Type: application/octet-stream')
    start peer "$PEER" --host 127.0.0.1 --port "$port" --data-dir "$folder/peer"
    await peer "${create[@]}" "${url_of[peer]}/started"
    for count in $partitions; do call "${create[@]}" "${url_of[peer]}/of-$count-[0-$((count - 1))]"; done
}

# The processor time of a process in ticks of 10 ms, and the sectors that the disk of the data has written.
device=$(stat -c '%Hd %Ld' "$folder")
counters() {
    awk '{ printf "%d ", $14 + $15 }' "/proc/$1/stat"
    awk -v device="$device" '$1 " " $2 == device { sectors = $10 } END { printf "%.0f\n", sectors }' /proc/diskstats
}

# Arguments: the server, the records of a request, the partitions, the connections.
measure() {
    local name=$1 records=$2 count=$3 connections=$4 path="/v1/topics/of-$3/raw?partition=@" type=application/octet-stream before result
    [ "$name" != peer ] || path=/of-$count-@
    [ "$records" = 1 ] || path=/v1/topics/of-$count/partitions/@/records type=application/json
    sync
    before=$(counters "${pid_of[$name]}")
    result=$(wrk -t 2 -c "$connections" -d "${seconds}s" --timeout 10s -s "$folder/load.lua" "${url_of[$name]}" \
        -- "$path" "$count" "$type" "$folder/$records.body" | grep ^result)
    # Bytes that a server leaves to the kernel count as well.
    sync
    result+=" $before $(counters "${pid_of[$name]}")"
    echo "$result" | awk -v row="$records $count $connections $name" -v bytes=$((records * record_bytes)) '
        { acked = $2 ? $2 : 1; print row, $2 * 1e6 / $3, $4 / 1e3, ($8 - $6) * 1e4 / acked, ($9 - $7) * 512 / acked / bytes, $5 }
    ' >>"$folder/results"
}

# Prints the medians of each load and server, and this build's rate divided by the server's in the same round.
report() {
    awk '
        function median(row, field,    count, i, j, sorted) {
            count = rounds[row]
            for (i = 1; i <= count; i++) {
                for (j = i; j > 1 && sorted[j - 1] > seen[row, field, i]; j--) sorted[j] = sorted[j - 1]
                sorted[j] = seen[row, field, i]
            }
            return (sorted[int((count + 1) / 2)] + sorted[int(count / 2) + 1]) / 2
        }
        {
            row = $1 " " $2 " " $3 " " $4
            if (++rounds[row] == 1) rows[++row_count] = row
            for (field = 5; field <= 8; field++) seen[row, field, rounds[row]] = $field + 0
            failed[row] += $9
        }
        END {
            print "records partitions connections server    requests/s  p99, ms  processor, us  written/acked  this/server  least  most  failed"
            for (at = 1; at <= row_count; at++) {
                split(row = rows[at], load)
                rate = median(row, 5)
                if (load[4] == "this") own = row
                for (round = 1; round <= rounds[row]; round++) {
                    seen[row, "ratio", round] = ratio = seen[row, 5, round] ? seen[own, 5, round] / seen[row, 5, round] : 0
                    if (round == 1 || ratio < least) least = ratio
                    if (round == 1 || ratio > most) most = ratio
                }
                printf "%7d %10d %11d %-9s %10.0f %8.1f %14.1f %14.2f %12.2f %6.2f %5.2f %7d\n", load[1], load[2], load[3], load[4],
                    rate, median(row, 6), median(row, 7), median(row, 8), median(row, "ratio"), least, most, failed[row]
            }
        }' "$folder/results"
}

start_tidegate this "$1"
[ -z "${BASELINE:-}" ] || start_tidegate baseline "$BASELINE"
[ -z "${PEER:-}" ] || start_peer
# A server is measured only after two rounds in a row agree within 10 %.
is_steady() { tail -n 2 "$folder/results" | awk '{ rate[NR] = $5 } END { exit !(NR == 2 && rate[1] >= 0.9 * rate[2] && rate[2] >= 0.9 * rate[1]) }'; }
for name in "${servers[@]}"; do
    : >"$folder/results"
    until is_steady; do
        [ "$(wc -l <"$folder/results")" -lt 30 ] || { echo "no two rounds of $name in a row agree" >&2; exit 1; }
        seconds=1 measure "$name" 1 "${partitions%% *}" 64
    done
done
rm "$folder/results"
for round in $(seq "${ROUNDS:-3}"); do
    echo "round $round" >&2
    for count in $partitions; do
        for connections in ${CONNECTIONS:-64 256}; do
            for name in "${servers[@]}"; do measure "$name" 1 "$count" "$connections"; done
        done
    done
    for name in "${servers[@]}"; do [ "$name" = peer ] || measure "$name" 100 16 64; done
done
report
# A rate with failed requests is no result.
awk '$9 { exit 1 }' "$folder/results"
