#!/usr/bin/env bash
# mosquitto_pub and mosquitto_sub (Debian's mosquitto-clients) in all three versions, against the broker
# at MQTT_ADDRESS.
set -euo pipefail

expect() { [ "$1" = "$2" ] || { echo "$version: got '$1', want '$2'"; exit 1; }; }
pub() { mosquitto_pub "${broker[@]}" "$@"; }
sub() { mosquitto_sub "${broker[@]}" -W 30 -F '%t %q %r %p' "$@"; }

for version in mqttv31 mqttv311 mqttv5; do
    broker=(-h "${MQTT_ADDRESS%:*}" -p "${MQTT_ADDRESS##*:}" -V "$version")
    root=smoke-$$-$version

    # A persistent session keeps messages while its client is away.
    session=(-c -i "$root" -q 2 -t "$root/+/state")
    sub "${session[@]}" -E
    pub -t "$root/a/state" -q 1 -m one
    pub -t "$root/a/other" -q 1 -m never
    pub -t "$root/b/state" -q 2 -m two -u guest -P guest
    expect "$(sub "${session[@]}" -C 2 | xargs)" "$root/a/state 1 0 one $root/b/state 2 0 two"

    pub -t "$root/kept/x" -q 1 -r -m old
    pub -t "$root/kept/x" -q 1 -r -m new
    expect "$(sub -t "$root/kept/#" -q 1 -C 1)" "$root/kept/x 1 1 new"
    pub -t "$root/kept/x" -q 1 -r -n

    expect "$(pub -t "$root" -m x -u guest -P wrong 2>&1 | grep -ci 'bad user name')" 1
done
echo "mosquitto's clients with MQTT 3.1, 3.1.1 and 5"
