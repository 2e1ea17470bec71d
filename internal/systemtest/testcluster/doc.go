// Package testcluster starts a cluster of real broker processes on loopback, injects realistic
// faults, and checks the guarantees that clients rely on.
//
// A Cluster can kill its brokers with SIGKILL, stop them with SIGTERM, pause them with SIGSTOP, and
// cut them off from one another. For the cuts, each broker reaches each peer through a separate
// proxy, called a wire. As root on Linux, tests can also give each broker its own file system, and
// fill that file system or freeze it like a hung disk. A Load runs a publisher and a consumer on
// every broker.
// A Ledger, which shares no code with the brokers, checks that:
//   - a confirmed message is delivered at least once;
//   - a message that was delivered to a client of a healthy broker is never delivered again;
//   - a second delivery has the redelivered flag;
//   - without that flag, each consumer gets each publisher's messages in order;
//   - a publisher on a healthy broker gets no nack, and eventually a confirm for each message.
//
// A broker that is killed, paused, stopped or partitioned does not count as healthy until shortly after
// it recovers. (The code calls a healthy broker "living" or "well".) Messages that an unhealthy
// broker's consumers held may go to other consumers. Each such excuse is a row of docs/reference/loss-cases.md,
// and Ledger.Shares says how often a run has needed it.
//
// `go test ./internal/systemtest/testcluster` runs each fault once, briefly. The flags are:
//   - -long runs the faults for longer (make suite NAME=faults);
//   - -rounds sets how often all brokers are killed at once;
//   - -chaos 2m runs random faults for that time (make suite NAME=chaos DURATION=2m);
//   - -measure prints how long clients stall (make measure NAME=standstill);
//   - -catchup prints how clients are affected while a mirror catches up (make measure NAME=catchup);
//   - -missed compares the rate of a catch-up with the disk's and RabbitMQ's (make measure NAME=catchup-rate);
//   - -moved compares the move of a long queue with that of the last release (make measure NAME=move);
//   - -two-sites cuts two federated clusters apart (make suite NAME=two-sites);
//   - -devices runs MQTT devices with a ledger of their own (make suite NAME=devices);
//   - -joins adds brokers under load (make suite NAME=members).
//
// A Solo is one standalone broker, for the suites crashtest and storagetest. Its Ledger also checks that a
// message whose ack is synced never comes back, and that even requeued messages come in order.
//
// A Flood is an alternative to a Load. A Flood's clients run at full speed, never reconnect, and
// detect lost and duplicated messages without a Ledger.
package testcluster
