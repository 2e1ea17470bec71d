package links

import (
	"crypto/rand"
	"hash/maphash"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A source that resumes from a snapshot of its memory gives old identities to new messages, and can't know
// that. The destination would drop those messages as duplicates, because it remembers only their numbers.
// So the link remembers what it has stamped. If an identity comes again on another message, the link
// changes to a producer name that the destination has never seen. A wrong alarm can only double messages.
//
// The ledger is in memory. It doesn't help a link that has restarted since, or that is in the snapshot too.

// maxLedgerPages bounds a ledger to 4 MiB, or about 2 million messages.
const maxLedgerPages = 256

// ledger holds a checksum for each identity that a link has stamped. It outlasts the link's attempts, and
// one goroutine at a time may use it. The zero value is empty.
type ledger struct {
	pages map[block]*ledgerPage
	order []block // the keys of the pages, oldest first
	// forgottenBelow holds, for each series, a number above those of all its blocks whose pages were dropped.
	forgottenBelow map[series]entry.MessageID
}

// block stands for idsPerProducer identities of one origin, which share a producer.
type block struct {
	origin string
	number entry.MessageID
}

// series stands for blocks that a source uses in ascending order. Each priority of a queue is a series, because
// it counts its ids apart, from a base in the id's high bits.
type series block

func (b block) series() series { return series{origin: b.origin, number: b.number >> 32} }

// ledgerPage is the record of one block.
type ledgerPage struct {
	// salt is a part of the producer's name. It is "" unless the source may have reused the block.
	salt      string
	checksums [idsPerProducer]uint16 // 0 for an identity without a stamp
}

// page returns the page of a block, and makes it if it is missing. A block that the ledger may have
// forgotten gets a salt at once, because nothing could show its reuse.
func (l *ledger) page(b block) *ledgerPage {
	if page := l.pages[b]; page != nil {
		return page
	}
	if l.pages == nil {
		l.pages = map[block]*ledgerPage{}
		l.forgottenBelow = map[series]entry.MessageID{}
	}
	page := new(ledgerPage)
	if b.number < l.forgottenBelow[b.series()] {
		page.salt = rand.Text()
	}
	l.pages[b] = page
	l.order = append(l.order, b)
	if len(l.order) > maxLedgerPages {
		oldest := l.order[0]
		l.order = l.order[1:]
		delete(l.pages, oldest)
		l.forgottenBelow[oldest.series()] = max(l.forgottenBelow[oldest.series()], oldest.number+1)
	}
	return page
}

// record notes the delivery that has the block's nth identity. If an earlier message had that identity,
// record starts the page anew with another salt, and returns true. A true repeat has the redelivered flag
// and the same checksum. The flag alone is no proof: a resumed source first delivers to its dead consumers.
func (p *ledgerPage) record(nth entry.MessageID, d *amqp091.Delivery) (isReused bool) {
	earlier := p.checksums[nth]
	sum := checksumOf(d)
	isReused = earlier != 0 && (earlier != sum || !d.Redelivered)
	if isReused {
		*p = ledgerPage{salt: rand.Text()}
	}
	p.checksums[nth] = sum
	return isReused
}

var checksumSeed = maphash.MakeSeed()

// checksumOf never returns 0. It leaves out the headers, because a broker changes some at each delivery.
func checksumOf(d *amqp091.Delivery) uint16 {
	sum := maphash.Bytes(checksumSeed, d.Body) + 3*maphash.String(checksumSeed, d.MessageId)
	return max(uint16(sum), 1)
}
