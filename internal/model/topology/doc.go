// Package topology holds a cluster's metadata: vhosts, users and their permissions, exchanges,
// bindings, and the registry of queues. It also lists the cluster's members and, for each member, the
// groups of which that member has a replica.
//
// State is the pure state machine of the topology group, without I/O, clock, goroutine or
// randomness. Apply takes the payload of a log entry and returns the results as Effects. Route
// finds the queues for a publish. The Check functions and the constructors in refusals.go return
// RabbitMQ's exact errors (docs/contributing/behaviours.md). Every broker applies the topology group's log to
// its own State. The package messaging reads that State.
//
// # Parts
//
// This package encodes the log and the checkpoint, and routes messages. Other parts of the state have packages of
// their own, which know nothing of routing. An op calls the parts that it changes, and reports the effects:
//
//	users           users, passwords and permissions
//	policies        a vhost's policies, and how they merge with a queue's arguments
//	parameters      the values of tools and plugins, and the brokers' own records
//	memberlist      the cluster's brokers, and the placement of replicas
//	linkstate       which broker runs each shovel, federation link and move
//	mqttstate       a vhost's MQTT sessions and retained messages; the type MQTT holds all vhosts' states
//	migrationstate  a migration's progress; the type Migration holds it
//	journal         the history of changes; the type recorder writes it
//
// Registry indexes the queues, and LimitTable holds the limits. Package matching matches topics and headers.
//
// policy.go describes how a policy reaches a queue. home.go describes how a queue is relocated to another group.
//
// # Internal and hidden queues
//
// An internal queue is one that the broker declares for its own work. Some internal queues are also hidden: no
// client can list them or reach them by name. These are the streams of traces, and the history queues, which keep
// the latest messages of x-recent-history exchanges.
//
// # Concurrency
//
// State has one writer (Apply) and any number of readers. The owner of a State must separate the
// writer from the readers with a lock. Readers never modify the State, not even a cache in it.
// Returned values (*Queue, *Exchange, *users.User, …) are immutable and may be kept after the lock is
// released, because a change creates a new value. A cached route needs no lock either: its Basis tells
// whether a change has touched it (basis.go). But a part, such as the result of State.Users, changes with the State.
// Use it only while the lock is held.
//
// # Nil errors
//
// Most Check functions return *amqp.Error, nil on success. Compare the result with nil before converting it to error:
// an error that contains a nil *amqp.Error is not nil.
//
// # Batch
//
// A batch is the payload of one entry of the topology group. Numbers are uvarints. Bytes and
// strings are prefixed with their length, and lists with their number of elements. The timestamp
// ("now"), raft ids and the cluster id are 8 bytes, little endian:
//
//	version (1 byte) | now (8) | submission …
//	submission: session | sequence | length of the ops in bytes | op …
//	op:         code (1 byte) | fields, see the op types
//	table:      as AMQP encodes it, 4 bytes of length first
//
// A function such as AppendBind only encodes an op, and appends it to dst. The function's comment says what the op
// does once it is applied, and "the result" there means the op's result Code. Each decoded op is a small type with
// a method apply. The zero OpResult has the code OK. Many ops return Exists or Missing just to say that they have
// changed nothing.
//
// A submission can also carry fences, which are conditions for its later ops (fence.go), and the limits on MQTT's
// state (mqtt_limits.go).
//
// A submission's session identifies its sender, and has nothing to do with MQTT's sessions or web sessions. Apply
// drops a submission if a submission of the same session with an equal or higher sequence number was already
// applied. An empty payload is an entry without ops, such as a new leader's first entry.
//
// # Checkpoint
//
// A checkpoint is the shortest list of ops that rebuilds the state. The order of the ops depends
// only on the state, so equal states have equal checkpoints:
//
//	magic "MQTOPO" | version (1 byte) | applied index
//	record: kind (1 byte: an op's code, or a code that only checkpoints use) | length | fields
//	end:    kind 0 | number of records
package topology
