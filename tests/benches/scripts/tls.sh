#!/bin/bash
# `make bench WHAT=tls`: curl reads the same stored batches from the page cache, plain by `sendfile` and with TLS by
# copying, in turn.
# One partition has MIB mebibytes (at most 1000). Each measurement reads it READS times on one connection.
set -euo pipefail
tidegate=$1 folder=$(mktemp -d) port=${PORT:-18443} mib=${MIB:-512} pid=
trap '[ -z "$pid" ] || kill "$pid"; wait; rm -rf "$folder"' EXIT
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1 -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 \
    -keyout "$folder/key.pem" -out "$folder/cert.pem" 2>/dev/null
call() { curl -sSf --noproxy '*' --http1.1 --cacert "$folder/cert.pem" "$@"; }

# Argument: http or https.
start() {
    local tls=()
    [ "$1" = http ] || tls=(--set "tls.certificate.file=$folder/cert.pem" --set "tls.key.file=$folder/key.pem")
    url=$1://127.0.0.1:$port
    "$tidegate" serve --data-dir "$folder/data" --listen "127.0.0.1:$port" --set limit.max.bytes=1073741824 --set journal.bytes=0 \
        "${tls[@]}" >"$folder/log" 2>&1 & pid=$!
    until grep -q 'is ready' "$folder/log"; do
        kill -0 "$pid" 2>/dev/null || { pid=; cat "$folder/log"; exit 1; }
        sleep 0.05
    done
}
stop() { kill "$pid"; wait "$pid"; pid=; : >"$folder/log"; }
# The processor time of the node, in ticks.
ticks() { awk '{ print $14 + $15 }' "/proc/$pid/stat"; }

measure() {
    start "$1"
    local batches="$url/v1/topics/t/partitions/0/batches?offset=0&max_bytes=1073741824" reads=() before
    call -o /dev/null "$batches" # This fills the page cache.
    for _ in $(seq "${READS:-8}"); do reads+=(-o /dev/null "$batches"); done
    before=$(ticks)
    call -w '%{size_download} %{time_total}\n' "${reads[@]}" >"$folder/reads"
    awk -v name="$1" -v ticks=$(($(ticks) - before)) -v hz="$(getconf CLK_TCK)" -v paths="$(paths)" '{ gb += $1 / 1e9; seconds += $2 }
        END { printf "%-5s %-8s %6.2f GB  %5.2f GB/s  %.3f CPU seconds of the node per GB\n", name, paths, gb, gb / seconds, ticks / hz / gb }
        ' "$folder/reads"
    stop
}
# The paths by which the node has sent batches.
paths() { call "$url/metrics" | awk -F '"' '/^tidegate_fetch_bytes_total/ && !/ 0$/ { print $2 }' | paste -sd +; }

if grep -qw tls /proc/sys/net/ipv4/tcp_available_ulp 2>/dev/null; then
    echo "kernel TLS: available; the node does not use it"
elif modinfo tls >/dev/null 2>&1; then
    echo "kernel TLS: the module is not loaded; the node does not use it"
else
    echo "kernel TLS: not in this kernel"
fi
start http
call -o /dev/null "$url/v1/topics" -d '{"name":"t","partitions":1}'
head -c $((1 << 19)) /dev/urandom >"$folder/value"
call -o /dev/null -H 'content-type: application/octet-stream' --data-binary "@$folder/value" "$url/v1/topics/t/raw#[1-$((2 * mib))]" >/dev/null
stop
for _ in $(seq "${ROUNDS:-3}"); do
    measure http
    measure https
done
