// Package clustertime owns a broker's notion of time. No deadline depends on one broker's wall clock.
//
// # The cluster's time
//
// [Clock.Now] counts elapsed time, and decides deadlines. It begins at the date of the cluster's founding, and falls
// away from the date with each step of the wall clocks. So no client sees it.
//
//   - A running broker counts it on its monotonic clock, and tells the others in its status. A reading is never too
//     late, so each broker keeps the latest. A broker whose machine was suspended thereby catches up, because the
//     others answer the step of its wall clock. If all were suspended, that time doesn't count.
//   - A starting broker takes it from any running broker.
//   - If none runs, each guesses it from its [Record]: the time then, plus what its own wall clock has advanced since.
//     The brokers take the latest time that a majority has reached. That is the median of three guesses, and the
//     smaller of two. A broker without a record, such as one of release 0.7.0, guesses the date.
//   - That vote begins a new era. A broker that ran on behind a network partition takes the new era's time.
//
// A broker rewrites its record when its wall clock steps, so that the step doesn't count as downtime.
//
// A queue group's leader writes a time into each entry, and the mirrors follow it: see [Group]. That is exact even
// across an election, and also works under a leader of release 0.7.0. A replica that has no leader to follow takes the
// cluster's time, plus the group's lead in the record. Without a record, it goes on from its last entry.
//
// # The date
//
// [Clock.Date] is the median of the brokers' wall clocks. It serves the absolute times that clients see or give, and
// those that leave the cluster. It may step, so a date becomes a duration as soon as it arrives.
//
// # What uses which clock?
//
//	a group's time      TTLs, delays, retry pauses, deduplication, idle producers, a stream's retention
//	                    A queue that moves takes the remaining times along: see queue/move_import.go.
//	the cluster's time  MQTT: the expiry of live and retained messages and of sessions, the delay of a will, a change
//	                    of the topics' form; the age of a stream's single active consumer
//	the date            x-opt-delivery-time, x-death, the stamp of arrival, a chunk's time and the search by it, a shovel's
//	                    start in a stream; the due times, ages and expiries in the HTTP API, in a backup and in a salvage;
//	                    a standby's cut and lag; the topology's entries, and so its journal and the hold of a move;
//	                    the steps and the end of a trace; the sessions of the web page
//	a monotonic clock   x-expires, auto-delete, consumer timeouts, leases and all other timeouts
//	                    They begin again in a new process or under a new leader.
//	own wall clock      certificates and tokens, which other parties date; the log's lines, the graphs of rates, and the
//	                    times that only describe a connection, a link, a move of messages or a migration
package clustertime
