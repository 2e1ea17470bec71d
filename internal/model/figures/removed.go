package figures

import (
	"encoding/json"
	"strconv"
)

// Removal is the reason why a message left a queue, or why the queue did not store it.
type Removal uint8

// The reasons. Never change the values. A new one also needs a place in groupmsg.QueueCounts.
const (
	Acked             Removal = iota
	TakenWithoutAck           // by a no-ack consumer or basic.get
	Rejected                  // by basic.reject or basic.nack, without requeue
	Expired                   // its time to live has passed
	OverLengthLimit           // with the overflow modes drop-head and reject-publish-dlx
	OverDeliveryLimit         // it was requeued too often
	Purged                    // or deleted with its queue
	Moved                     // by an operator, to another queue
	Duplicate                 // not stored, because the queue knew its deduplication key
	Refused                   // not stored, because the queue was full and has the overflow mode reject-publish
	Damaged                   // set aside, because no replica could read it
)

var removalNames = [...]string{
	"acked", "taken_without_ack", "rejected", "expired", "over_length_limit", "over_delivery_limit", "purged", "moved", "duplicate", "refused",
	"damaged",
}

// String returns the reason's name in the API and the metrics.
func (r Removal) String() string { return removalNames[r] }

// Removed counts messages by Removal. In JSON it is an object with a field for each reason.
type Removed [len(removalNames)]uint64

func (r Removed) MarshalJSON() ([]byte, error) { return marshalCounts(removalNames[:], r[:]), nil }
func (r *Removed) UnmarshalJSON(text []byte) error {
	return unmarshalCounts(text, removalNames[:], r[:])
}

// Discard is the cause why a dead message reached no queue. A message is dead if it was rejected, has
// expired, or was over the length limit or the delivery limit.
type Discard uint8

// The causes. Never change the values. A new one also needs a place in groupmsg.QueueCounts.
const (
	NoDeadLetterExchange Discard = iota
	NoSuchExchange
	NoRoute
	Cycle
	TargetFull
)

var discardNames = [...]string{"no_dead_letter_exchange", "no_such_exchange", "no_route", "cycle", "target_full"}

// String returns the cause's name in the API and the metrics.
func (d Discard) String() string { return discardNames[d] }

// Explanation describes the cause to an operator.
func (d Discard) Explanation() string {
	return [...]string{
		NoDeadLetterExchange: "the queue has no dead-letter exchange",
		NoSuchExchange:       "the dead-letter exchange does not exist",
		NoRoute:              "the dead-letter exchange routes to no queue",
		Cycle:                "the dead letters would go round in a cycle",
		TargetFull:           "the dead-letter queue is full",
	}[d]
}

// Discarded counts messages by Discard. In JSON it is an object with a field for each cause.
type Discarded [len(discardNames)]uint64

// Sum returns the number of all discarded messages.
func (d Discarded) Sum() (sum uint64) {
	for _, n := range d {
		sum += n
	}
	return sum
}

func (d Discarded) MarshalJSON() ([]byte, error) { return marshalCounts(discardNames[:], d[:]), nil }
func (d *Discarded) UnmarshalJSON(text []byte) error {
	return unmarshalCounts(text, discardNames[:], d[:])
}

// Fates counts dead messages by what became of them.
type Fates struct {
	DeadLettered uint64    `json:"dead_letters_delivered"` // at least one queue took the dead letter
	Discarded    Discarded `json:"messages_discarded"`
}

// DeathClass is a pair of RabbitMQ's labels queue_type and dead_letter_strategy.
type DeathClass uint8

// The classes. "Disabled" means that the queue has no dead-letter exchange, or that this exchange does not exist.
const (
	ClassicDisabled DeathClass = iota
	ClassicAtMostOnce
	QuorumDisabled
	QuorumAtMostOnce
	QuorumAtLeastOnce
)

// Deaths counts dead messages as RabbitMQ's metrics do.
type Deaths struct {
	ByClass   [QuorumAtLeastOnce + 1]Removed
	Confirmed uint64 // dead letters of the class QuorumAtLeastOnce that reached a queue
	Kept      uint64 // attempts after which a queue of that class has kept its dead message
}

func marshalCounts(names []string, counts []uint64) []byte {
	text := append(make([]byte, 0, 256), '{')
	for i, name := range names {
		text = append(append(append(text, '"'), name...), '"', ':')
		text = append(strconv.AppendUint(text, counts[i], 10), ',')
	}
	text[len(text)-1] = '}'
	return text
}

// unmarshalCounts ignores unknown names, which a later release may add.
func unmarshalCounts(text []byte, names []string, counts []uint64) error {
	var byName map[string]uint64
	err := json.Unmarshal(text, &byName)
	for i, name := range names {
		counts[i] = byName[name]
	}
	return err
}
