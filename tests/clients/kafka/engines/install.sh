#!/usr/bin/env bash
# Fetches Streams and Connect into $KAFKA_HOME/engines, and compiles the word count and the connectors there.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$KAFKA_HOME/engines/classes/META-INF/services"
cd "$KAFKA_HOME/engines"

if ! cmp -s "$here/pom.xml" libs/.pom; then
    rm -rf libs
    cp "$here/pom.xml" .
    mvn -q -B dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=libs
    mv pom.xml libs/.pom
fi

javac -proc:none -cp 'libs/*' -d classes "$here"/*.java
echo LineSource > classes/META-INF/services/org.apache.kafka.connect.source.SourceConnector
echo LineSink > classes/META-INF/services/org.apache.kafka.connect.sink.SinkConnector
