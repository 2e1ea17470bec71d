// Package metadata holds this broker's replica of the topology: vhosts, users, permissions,
// exchanges, bindings and the registry of queues.
//
// Every connection reads the replica (Store.View). Changes go through the topology's leader (Store.Change). Package
// leaders elects that leader in the same way as for any other group. The pure state machine is
// internal/model/topology. One goroutine, the topology's loop, applies the entries to the replica. The loop works
// in rounds, and each round may apply several entries.
//
// # The jobs around the replica
//
// Each job has a type of its own. New connects them, and callers find them in the Store's fields.
//
//	package registry   declares, deletes, expires and repairs queues
//	package grouping   chooses a queue's group, and relocates queues
//	Flushes            waits for the publishes that were routed before a relocation
//	Histories          waits for publishes before a bind copies an exchange's recent messages
//	Limits             refuses new objects if memory is short
//	Journal            records who has asked for a change
//	refreshes          bring this replica up to date
//	admissions         keep a lagging broker from confirming by outdated routes
//	upkeep             proposes the member list and the format level, on the leader
package metadata
