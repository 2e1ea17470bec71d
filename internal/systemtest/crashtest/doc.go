// Package crashtest kills a real broker process with SIGKILL at random moments while publishers and
// consumers run. Between rounds, the test damages the log's unsynced tail, as a power failure may,
// and restarts the broker on the same data directory. The test checks these guarantees:
//
//   - every confirmed message is delivered at least once;
//   - a message whose ack is known to be synced is never delivered again. To learn that an ack
//     is synced, a client follows the ack with a publish on the same connection and into the
//     same group, and waits for the confirm;
//   - each consumer receives each publisher's messages in order.
//
// A second test kills the brokers of a cluster under the publisher and the readers of streams.
//
// The package has only tests: `go test ./internal/systemtest/crashtest -rounds 100`.
package crashtest
