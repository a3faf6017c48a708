#!/usr/bin/env bash
# Fetches and builds a suite once, beside Kafka's jars, and prints its folder. Usage: install.sh franz-go|librdkafka
set -euo pipefail
franz_go=v1.22.4
# This crate has the whole source of librdkafka, with its tests.
rdkafka_sys=4.11.1

build_franz_go() {
    go mod init suite
    go get "github.com/twmb/franz-go@$franz_go"
    go test -mod=mod -vet=off -c -o tests github.com/twmb/franz-go/pkg/kgo
    cp -r --no-preserve=mode "$(go list -f '{{.Dir}}' github.com/twmb/franz-go/pkg/kgo)" source
}

build_librdkafka() {
    printf '%s\n' '[workspace]' '[package]' 'name = "suite"' 'edition = "2024"' '[lib]' 'path = "none.rs"' \
        '[dependencies]' "rdkafka-sys = \"=$rdkafka_sys\"" > Cargo.toml
    local manifest
    manifest=$(cargo metadata --format-version 1 | grep -o '/[^"]*/rdkafka-sys-[^"/]*+[^"/]*/Cargo.toml')
    cp -r "$(dirname "$manifest")/librdkafka/." .
    ./configure --disable-optimization --disable-debug-symbols --disable-gssapi --disable-curl \
        --enable-zlib --enable-zstd --enable-ssl
    make -j "$(nproc)" libs
    make -j "$(nproc)" -C tests build
}

case "$1" in
    franz-go) folder=$KAFKA_HOME/suites/franz-go-$franz_go ;;
    librdkafka) folder=$KAFKA_HOME/suites/rdkafka-sys-$rdkafka_sys ;;
esac
if [ ! -e "$folder/.built" ]; then
    echo "building the tests of $1; the log is $folder/build.log" >&2
    rm -rf "$folder"
    mkdir -p "$folder"
    cd "$folder"
    "build_${1/-/_}" > build.log 2>&1
    touch .built
fi
echo "$folder"
