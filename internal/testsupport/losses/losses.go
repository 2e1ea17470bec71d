// Package losses names the rows of docs/reference/loss-cases.md by which the tests' ledgers excuse a message that
// is lost, duplicated or out of order. A ledger has no other excuses.
package losses

// Excuse is a row of the page.
type Excuse struct {
	// Name is a short name for reports.
	Name string
	// Trigger is the beginning of the row's first cell.
	Trigger string
}

var all []*Excuse

func row(name, trigger string) *Excuse {
	e := &Excuse{name, trigger}
	all = append(all, e)
	return e
}

// These rows excuse a second delivery. A ledger that tells the two apart uses ConsumerEnded for a message without an
// ack, and AckMetEnd for one whose ack was on its way.
var (
	PublishedAgain = row("published again", "A publisher gets a nack, no answer, or the error 541")
	ConsumerEnded  = row("consumer ended", "A consumer, its connection or its broker fails before its ack is stored.")
	AckMetEnd      = row("ack met an end", "A consumer, its connection or its broker fails before its ack is stored.")
	BrokerAbsent   = row("broker paused or partitioned", "A consumer's broker is paused or partitioned.")
	PausedWriter   = row("broker paused in a write", "A broker is paused while it writes to a consumer.")
	PausedClock    = row("broker paused with its clock", "A broker's virtual machine is [paused with its clock]")
	InexactLink    = row("link is not exactly once", "A link fails or changes its broker, and is not [exactly once]")
	StreamShovel   = row("shovel reads a stream", "A shovel [reads a stream]")
	ShovelRewound  = row("shovel is stored again", "You store such a shovel again")
)

// These rows excuse a loss. QoS0 also excuses a second delivery without the flag.
var (
	QueueDeleted = row("queue deleted", "A queue is purged or deleted")
	SessionEnded = row("session ended", "A clean session ends")
	QoS0         = row("QoS 0", "A persistent session or a shared subscription gets a message with QoS 0")
)

// These rows excuse a message that arrives after a later one, without the flag.
var (
	StoredLate      = row("publish stored late", "A publisher goes on after a nack, or on a new connection.")
	OvertakenInLink = row("overtaken in a link", "A link's destination refuses a message")
)
