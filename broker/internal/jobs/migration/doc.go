// Package migration brings the definitions, the messages and the clients of a running RabbitMQ, the
// old broker, to this cluster.
//
// # Where does a migration run?
//
// A cluster has at most one migration. It is one link, so package links gives it a broker, retries it,
// and moves it when that broker fails. Each attempt of the link makes a session (session.go) and a
// driver, which starts the workers (workers.go) and joins them.
//
// # Which steps does it take?
//
//	make ──▶ bridge ──▶ drain ──▶ compare ──▶ ready ──(request)──▶ finish ──▶ done
//	            ▲         │ ▲        │          │
//	            └─────────┘ └────────┴──────────┘
//	         clients return       messages appear
//
// While the old broker runs links of its own, bridge leads straight to ready. The finish then takes the
// links over (handover.go) before it drains.
//
// The way back takes the same steps with the two sides exchanged. steps.go holds the pure function
// that chooses the step, and driver.go feeds that function.
//
// # What is stored?
//
// The topology holds one record (record.go), the counts of each bridged queue (counts.go), and notes
// for longer texts (notes.go). Requests change only the record, and the link follows the record. So
// any broker can answer a request, and every step can be repeated after a failure.
package migration
