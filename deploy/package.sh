#!/bin/sh
# The steps of a release that need no container engine.
#   deploy/package.sh version VERSION        fails unless the crates and the chart have this version
#   deploy/package.sh archive BINARY FOLDER  writes FOLDER/tidegate-VERSION-linux-MACHINE.tar.gz
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")

case "${1:-} $#" in
    "version 2")
        chart=$(sed -En 's/^(appVersion|version): "?([^"]*)"?$/\2/p' "$root/deploy/helm/tidegate/Chart.yaml" | sort -u)
        if [ "$2" != "$version" ] || [ "$2" != "$chart" ]; then
            echo "the release is $2, but Cargo.toml has $version and Chart.yaml has $chart" >&2
            exit 1
        fi
        ;;
    "archive 3")
        work=$(mktemp -d)
        trap 'rm -rf "$work"' EXIT
        name="tidegate-$version-linux-$(uname -m)"
        mkdir -p "$work/$name" "$3"
        install -m 755 "$2" "$work/$name/tidegate"
        cp -RL "$root/deploy" "$root/LICENSE" "$root/CHANGELOG.md" "$work/$name"
        tar -C "$work" --owner 0 --group 0 -czf "$3/$name.tar.gz" "$name"
        ;;
    *)
        sed -n '3,4s/^# *//p' "$0" >&2
        exit 2
        ;;
esac
