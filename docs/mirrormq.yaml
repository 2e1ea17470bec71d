# The configuration of a MirrorMQ broker. Use it with:
#
#   mirrormq serve --config /etc/mirrormq/mirrormq.yaml
#
# This file lists every key. A commented key shows its default, or an example if it has none.
# Each key is also a flag (--data) and a variable (MIRRORMQ_DATA). Flags override variables, and
# variables override this file. Durations and sizes need a unit: 500ms, 30s, 5m, 2h, 7d; 64KiB,
# 512MiB, 2GiB.
#
# See docs/operating/configuration.md, which packages install in /usr/share/doc/mirrormq.

# ---- The broker and its data

# The directory for messages, users and queues; created if missing. Each broker needs its own,
# on a disk that honours fsync.
data: /var/lib/mirrormq

# The broker's name, by default the host name. It must not change.
#name: b1

# Read RabbitMQ's files in this directory and its variables, and use its defaults. All other keys
# take precedence. See docs/from-rabbitmq/import.md.
#rabbitmq-config: /etc/rabbitmq

# ---- Listeners

# AMQP, and the HTTP API with metrics and health. The defaults accept only local clients. Use
# 0.0.0.0 to accept remote clients, or - to disable a listener. Each listener also takes a list.
#amqp: 127.0.0.1:5672
#http: 127.0.0.1:15672

# The same over TLS, with a certificate and its key in PEM files. Renewed files are reloaded
# automatically.
#amqps: 0.0.0.0:5671
#https: 0.0.0.0:15671
#tls-cert: /etc/mirrormq/cert.pem
#tls-key: /etc/mirrormq/key.pem

# Clients of amqps, stomps, mqtts and streams have to show a certificate that this authority has signed.
#tls-client-ca: /etc/mirrormq/clients.pem

# With true, clients without such a certificate may log in with a password.
#tls-client-optional: false

# Versions, ciphers, revocation lists and further certificates. See docs/operating/tls.md.
#tls-options: {ssl_options.versions.1: tlsv1.3}

# Logins by certificate, OAuth 2, LDAP or an HTTP service, with the keys of rabbitmq.conf.
#logins: {auth_backends.1.authn: ldap, auth_backends.1.authz: internal, auth_ldap.servers.1: ldap.example.com}

# AMQP connections from these addresses begin with a header of the PROXY protocol.
#proxy-from: [10.0.0.5, 10.0.1.0/24]

# STOMP, over TCP and over WebSocket, without and with TLS. See docs/messaging/stomp.md.
#stomp: 0.0.0.0:61613
#stomps: 0.0.0.0:61614
#web-stomp: 0.0.0.0:15674
#web-stomps: 0.0.0.0:15673

# MQTT, in the same four ways. See docs/messaging/mqtt.md.
#mqtt: 0.0.0.0:1883
#mqtts: 0.0.0.0:8883
#web-mqtt: 0.0.0.0:15675
#web-mqtts: 0.0.0.0:15676

# AMQP 0-9-1 and 1.0 over WebSocket, without and with TLS. See docs/messaging/web-amqp.md.
#web-amqp: 0.0.0.0:15678
#web-amqps: 0.0.0.0:15677

# The stream protocol, without and with TLS. See docs/messaging/stream-protocol.md.
#stream: 0.0.0.0:5552
#streams: 0.0.0.0:5551

# The other settings of these protocols, with the keys of rabbitmq.conf.
#protocols: {stomp.default_vhost: shop, mqtt.allow_anonymous: false}

# Static shovels, by name. A cluster runs each one once.
#shovels: {archive: {src-uri: 'amqp://', src-queue: done, dest-uri: 'amqp://', dest-queue: archive}}

# The TLS options of shovels and upstreams whose URIs lack them.
#link-tls: verify=verify_peer

# The page and the API also answer below this path, for a proxy.
#http-path-prefix: /mq

# How long a session of the page lasts, and the header that keeps browsers on HTTPS.
#http-session-time: 8h
#hsts: max-age=31536000

# The other sites whose pages may use the HTTP API (CORS), and how long a browser remembers that.
#cors-origins: ['https://ops.example.com']
#cors-max-age: 30m

# A port for metrics, also under RabbitMQ's names. If you set it, it serves the names of queues without a login.
#prometheus: 127.0.0.1:15692
#prometheus-tls: 127.0.0.1:15691

# With true, their /metrics has a series for each queue, channel and connection.
#prometheus-per-object: false

# With true, they serve names only after a login. Default: true, unless one of the three keys above is set.
#prometheus-login: true

# Write the time of arrival, and this broker's name, into each publish: if-missing or always. Default: never.
#stamp-time: if-missing
#stamp-broker: always

# Go's profiler. It has no password: give it a loopback address, if any.
#pprof: 127.0.0.1:6060

# ---- The first user

# An administrator that replaces guest, created only if there are no other users. Prefer the
# password file to admin-password.
#admin-user: root
#admin-password-file: /etc/mirrormq/admin-password
#admin-password: secret

# At the first start only: the vhost that replaces /, and the tags and permissions of the first
# user, which is admin-user or guest.
#default-vhost: /
#default-tags: administrator
#default-configure: .*
#default-write: .*
#default-read: .*

# At the first start only: give guest another password, or remove guest unless load-definitions
# defines that user.
#guest-password: guest
#no-guest: false

# Let guest log in from other hosts, or only from those of this machine's own private networks.
#remote-guest: false
#nearby-guest: false

# Vhosts, users, queues and policies in RabbitMQ's export format: a file, or a directory of .json
# files. Missing objects are created, and a changed file is applied again. Use the same file on all
# brokers.
#load-definitions: /etc/mirrormq/definitions.json

# The type of queues that are declared without one, unless their vhost sets it: classic, quorum or stream.
#default-queue-type: classic

# The cluster's name, for federation and metrics. By default, the first broker's name and a random part.
#cluster-name: east

# ---- When a message is confirmed

# always: confirm after the fsync. interval: sync every fsync-interval; a power failure can lose
# the messages since the last sync. never: a power failure can lose more.
#fsync: always
#fsync-interval: 100ms

# How many replicas have to be on disk: leader, a number, majority or all. The same on all brokers.
#ack-quorum: majority

# Publishes wait up to this long for others that share their fsync. With thousands of messages a
# second 1ms saves half of the work.
#commit-delay: 0s

# A publish that no leader takes is refused after this time.
#publish-timeout: 30s

# ---- Limits

# Publishers wait while the broker uses more than this share of the machine's memory, or this
# size, or while less than disk-free-limit is free on one of its disks.
#memory-high-watermark: 0.4
#disk-free-limit: 512MiB

# How often a quorum queue without a limit of its own redelivers a message. By default there is no limit.
#default-delivery-limit: 20

# The largest message. The broker needs 16 times this size in memory.
#max-message-size: 16MiB

# Disconnect a subscriber of MQTT, STOMP or AMQP 1.0 if more than this size waits in memory for it.
# auto disconnects those that are furthest behind when memory runs short. 0 means no limit.
#subscriber-limit: auto

# While queues get messages, the replays of streams share this size a second for each processor.
# 0 means no limit.
#replay-rate: 32MiB

# Publish events to the exchange amq.rabbitmq.event, by default in the default vhost.
# With amqp_1_0, events have message annotations instead of headers.
#event-exchange: false
#event-vhost: audit
#event-protocol: amqp_0_9_1

# The OpenTelemetry collector for traces that send spans. By default there is none.
#otlp-endpoint: http://localhost:4318

# The limit on AMQP connections. By default, as many as open files and memory allow.
#max-connections: 10000

# Values offered to clients: channels per connection, the largest frame in bytes, and the time
# between heartbeats, or 0s for none.
#channel-max: 2047
#frame-max: 131072
#heartbeat: 1m

# How long a consumer may hold a message without acking it. 0s means no limit.
#consumer-timeout: 0s

# How long a clean stop may take.
#stop-timeout: 30s

# ---- The log on standard error

# debug, info, warn or error; and text or json.
#log-level: info
#log-format: text

# Once ready, print RabbitMQ's line "Server startup complete" on standard output, for tools that wait for it.
#rabbitmq-startup-lines: false

# ---- A cluster

# All brokers with the addresses at which they reach one another: the same list for each.
#cluster: [b1=10.0.0.1:6222, b2=10.0.0.2:6222, b3=10.0.0.3:6222]

# Which of the listed brokers must run to found the cluster: all, or majority. A majority that has
# lost its disks can found a second cluster.
#founders: all

# Or compute the list from this broker's numbered address, and the number of brokers.
#discover: mq-0.brokers:6222
#cluster-size: 3

# Or join a running cluster through some of its brokers. This applies only while the data
# directory is empty.
#join: [10.0.0.1:6222, 10.0.0.2:6222]

# The listen address for other brokers, if it differs from this broker's address in the list.
#backbone: ":6222"

# This secret encrypts the traffic between brokers, and any process that knows it can act as one.
# Create one with openssl rand -hex 32. Prefer the file to cluster-secret.
#cluster-secret-file: /etc/mirrormq/secret
#cluster-secret: 0123456789abcdef

# Certificates between the brokers: one for this broker's host, its key, and the CA that signed
# all brokers' certificates.
#cluster-tls-cert: /etc/mirrormq/b1.pem
#cluster-tls-key: /etc/mirrormq/b1.key
#cluster-tls-ca: /etc/mirrormq/ca.pem

# The replicas of each queue, and the number of queue groups (replicated logs). A single broker has
# 1 of each. A cluster has 3 replicas, and a group for each broker, at least 3. If you set groups, brokers
# that join add none. Change both later with mirrormq set.
#copies: 3
#groups: 3

# by-load keeps a vhost's queues in one group until their load parts them. even spreads new queues by number.
#queue-placement: by-load

# This broker's failure domain. Each queue's replicas are spread over the zones.
#zone: eu-west-1a

# With join: become a standby at another site, which has a replica of everything and serves no clients.
#standby: false

# Whether this broker sends its clients away while it can't reach a majority. Without the key it
# does, except in a cluster of two.
#pause-minority: true

# The in-memory queues of an unreachable broker end after this time. The same on all brokers. With 0s
# they wait 65s; but 5s if they are exclusive or auto-delete, and 2s after a crash.
#memory-queue-grace: 0s

# The unacked messages of an unreachable broker go to other consumers after this time. The same on all
# brokers. With 0s they wait 5s while other brokers reach that broker, and otherwise not at all.
#unacked-grace: 0s

# The addresses announced to clients, for example behind a proxy. - announces none.
#advertise-amqp: mq1.example.com:5672
#advertise-amqps: mq1.example.com:5671

# An external NATS cluster that carries the traffic between brokers, if they can't reach one another
# directly. The cluster-tls-… files then apply to its servers, and the CA alone may be enough.
# Its user needs the subjects mirrormq.>: see "On your own NATS" under "Security" in the manual.
#nats: nats://nats.example.com:4222

# The login at that NATS, if its URL has none: a credentials file, or else a file with an NKey seed.
#nats-creds: /etc/mirrormq/nats.creds
#nats-nkey: /etc/mirrormq/nats.nk
