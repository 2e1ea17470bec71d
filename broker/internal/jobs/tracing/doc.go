// Package tracing runs the traces that users start, and tells the stories of their messages. A step is one thing
// that has happened to a message, such as its publish, a delivery or an ack. A step's position is its offset in the
// trace's stream. All steps of a message have the same fingerprint, a hash that equal messages share. A gap is a
// period whose steps may be missing. A mark is a record in the stream that reports a gap instead of a step.
//
//	definition.go   a trace is a hidden parameter in the topology, which names a hidden stream
//	service.go      each broker follows the definitions; the topology's leader ends and deletes those that are due
//	recorder.go     each broker appends the steps that it observes to the stream
//	record.go       the stored form of a step
//	search.go       finds the steps of some messages among millions, in bounded memory
//	rights.go       decides which of them a viewer may see
//	paths.go        assembles them into the path of each message, from queue to queue
//	hops.go         orders the steps within one queue
//	sentences.go    turns a path into the story that users read
//	gaps.go         says where a story may lack steps
//	space.go        pauses and trims traces before a disk alarm
//	export.go       reads the steps for package spans
//
// A live trace is an ordinary one with a short life, which the watching client keeps extending. Only the leader's
// clock ends a trace, so all brokers record for the same time. Each trace has a stream with a new name, so a late
// step or a late deletion can't reach a later trace of the same name.
package tracing
