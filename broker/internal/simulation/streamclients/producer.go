package streamclients

import (
	"compress/gzip"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// mostUnconfirmed bounds a producer's entries in flight.
const mostUnconfirmed = 40

// entry is a message or a sub-batch. It has one id, and gets one answer.
type entry struct {
	id       uint64
	messages []*ledger.Message
	encoded  proto.Raw
	sent     bool // at some time
	inFlight bool // the present publisher has sent it, and has no answer yet
}

func (e *entry) each(record func(*ledger.Message)) {
	for _, m := range e.messages {
		record(m)
	}
}

// producer publishes to one stream, with one publisher after the other.
type producer struct {
	a          *stage.Actor
	route      *ledger.Route
	name       string // "" for no deduplication
	order      *ledger.Publisher
	compressor *gzip.Writer

	id          uint8    // of the present publisher
	unconfirmed []*entry // by rising ids
	lastID      uint64
	stored      uint64 // the highest id that a broker has confirmed, or has given as the sequence
	faults      int    // when the present publisher was declared
	rivals      int    // declarations that have failed, and may still take the name from a later one
}

func produce(a *stage.Actor, route *ledger.Route, name string) {
	p := &producer{a: a, route: route, name: name, order: a.Ledger.Publisher(a.Name)}
	p.compressor, _ = gzip.NewWriterLevel(nil, gzip.HuffmanOnly) // The level is valid, and the cheapest.
	attend(a, route.Direct, p.publishOn)
}

// publishOn declares a publisher, and uses it until it ends.
func (p *producer) publishOn(c *conn) error {
	if err := p.start(c); err != nil {
		return err
	}
	p.faults = p.a.Faults()
	stay := stage.Pick(p.a, []int{4, 12, 60}) // the usual number of bursts
	burst := time.After(0)
	for p.a.Working() || len(p.unconfirmed) > 0 {
		f, err := c.await(burst)
		switch {
		case err != nil:
		case f.Key == proto.PublishConfirm, f.Key == proto.PublishError:
			err = p.answered(c, f)
		case f.Key == proto.MetadataUpdate:
			return p.dropped(c, f)
		case f.Key != 0:
			err = c.unexpected(f)
		default:
			err = p.sendBurst(c)
			if err == nil && p.a.Misbehaves(stay) {
				return p.leave(c)
			}
			burst = time.After(p.a.Between(p.a.Gap(400 * time.Millisecond)))
		}
		if err != nil {
			return err
		}
	}
	return p.deletePublisher(c)
}

// start declares a publisher in one of the ways of RabbitMQ's clients.
func (p *producer) start(c *conn) error {
	for _, e := range p.unconfirmed {
		e.inFlight = false
	}
	if p.name == "" {
		p.order = p.a.Ledger.Publisher(p.a.Name)
		return p.declare(c)
	}
	var sequence uint64
	var err error
	switch p.a.IntN(3) {
	case 0: // A library that recovers just repeats.
		if len(p.unconfirmed) > 0 && p.a.Faults() > p.faults {
			p.a.Reach(repeatedByName)
		}
		return p.declare(c)
	case 1: // The Java client asks after it has declared.
		if err = p.declare(c); err == nil {
			sequence, err = p.querySequence(c)
		}
	default: // The Go client asks first.
		if sequence, err = p.querySequence(c); err == nil {
			err = p.declare(c)
		}
	}
	if err == nil {
		p.continueAfter(sequence)
	}
	return err
}

// declare may be refused without any fault, because a former connection's frames may have changed the sequence.
func (p *producer) declare(c *conn) error {
	p.id = c.newID()
	code, _, err := c.ask(proto.DeclarePublisher, p.id, p.name, p.route.Direct)
	if p.name != "" && code != proto.OK {
		p.rivals++
	}
	switch {
	case err != nil, code == proto.OK:
		return err
	case code == proto.StreamUnavailable:
		return code
	}
	return c.violation("the declaration of a publisher got %v", code)
}

// querySequence accepts no refusal. The Java client would ignore its code, and number its messages from 0.
func (p *producer) querySequence(c *conn) (sequence uint64, err error) {
	code, answer, err := c.ask(proto.QuerySequence, p.name, p.route.Direct)
	if err != nil {
		return 0, err
	}
	if proto.Scan(answer, &sequence) != nil || code != proto.OK || sequence < p.stored || sequence > p.lastID {
		return 0, c.violation("got the sequence %d with %v, want one from %d to %d", sequence, code, p.stored, p.lastID)
	}
	p.a.Tell("gets the sequence %d", sequence)
	return sequence, nil
}

// continueAfter trusts the sequence, as a program does that has restarted. Some programs find the later
// messages again in their source. Others have lost them, and give their ids to new messages.
func (p *producer) continueAfter(sequence uint64) {
	p.stored = sequence
	for len(p.unconfirmed) > 0 && p.unconfirmed[0].id <= sequence {
		p.a.Reach(foundStored)
		p.unconfirmed[0].each((*ledger.Message).Promised)
		p.unconfirmed = p.unconfirmed[1:]
	}
	if len(p.unconfirmed) == 0 || p.a.Chance(2) {
		return
	}
	p.a.Reach(reusedIDs)
	for _, e := range p.unconfirmed {
		e.each((*ledger.Message).Withdrawn) // The stream stores nothing more from the earlier publishers.
	}
	p.unconfirmed = nil
	p.lastID = sequence
}

// sendBurst adds new entries, and sends all that are not in flight.
func (p *producer) sendBurst(c *conn) error {
	for n := 1 + p.a.IntN(4); n > 0 && p.a.Working() && len(p.unconfirmed) < mostUnconfirmed; n-- {
		p.unconfirmed = append(p.unconfirmed, p.newEntry())
	}
	due := slices.DeleteFunc(slices.Clone(p.unconfirmed), func(e *entry) bool { return e.inFlight })
	for len(due) > 0 {
		var entries proto.Raw
		count := 0
		for count == 0 || (count < len(due) && len(entries)+len(due[count].encoded) < frameMax/2 && !p.a.Chance(3)) {
			entries = p.appendEntry(entries, due[count])
			count++
		}
		if err := c.send(proto.Publish, p.id, count, entries); err != nil {
			return err
		}
		due = due[count:]
	}
	return nil
}

func (p *producer) newEntry() *entry {
	count := 1
	if p.a.Chance(6) {
		count = 2 + p.a.IntN(3)
	}
	p.lastID++
	e := &entry{id: p.lastID}
	var bodies [][]byte
	for range count {
		m := p.order.Send(p.route, p.a.BodySize())
		e.messages = append(e.messages, m)
		bodies = append(bodies, m.Body())
	}
	e.encoded = encodeEntry(stage.Pick(p.a, []*gzip.Writer{nil, p.compressor}), bodies...)
	return e
}

func (p *producer) appendEntry(dst proto.Raw, e *entry) proto.Raw {
	if e.sent && p.name == "" {
		e.each((*ledger.Message).SentAgain)
	}
	p.a.Tell("writes %v with the id %d", e.messages[0], e.id)
	e.sent = true
	e.inFlight = true
	return proto.Append(dst, e.id, e.encoded)
}

// answered handles PublishConfirm and PublishError. Like the libraries, it ignores those of former publishers.
func (p *producer) answered(c *conn, f proto.Frame) error {
	var publisher uint8
	var count uint32
	var rest proto.Raw
	err := c.scan(f.Fields, &publisher, &count, &rest)
	for ; err == nil && publisher == p.id && count > 0; count-- {
		var id uint64
		code := proto.OK
		if f.Key == proto.PublishConfirm {
			err = c.scan(rest, &id, &rest)
		} else {
			err = c.scan(rest, &id, &code, &rest)
		}
		if err == nil {
			err = p.settle(c, id, code)
		}
	}
	return err
}

// settle accepts no error for a named producer. The libraries would go on with higher ids, and the stream
// would then confirm and drop the repeat.
func (p *producer) settle(c *conn, id uint64, code proto.Code) error {
	i := slices.IndexFunc(p.unconfirmed, func(e *entry) bool { return e.id == id && e.inFlight })
	switch {
	case i < 0:
		return c.violation("got %v for the id %d, which awaits no answer", code, id)
	case code == proto.OK:
		p.unconfirmed[i].each((*ledger.Message).Promised)
		p.unconfirmed = slices.Delete(p.unconfirmed, i, i+1)
		p.stored = max(p.stored, id)
		p.a.Progress()
	case code == proto.StreamUnavailable && p.name == "" && p.a.Faults() > 0:
		p.a.Reach(publishRefused)
		p.unconfirmed[i].each((*ledger.Message).Refused)
		p.unconfirmed[i].inFlight = false
	default:
		return c.violation("got %v for the id %d", code, id)
	}
	return nil
}

// dropped handles a metadata update. A publisher waits for its stream's leader, so only a rival can end it,
// or its broker's failure.
func (p *producer) dropped(c *conn, update proto.Frame) error {
	if p.rivals == 0 && !p.a.MayFail(c.broker.Name) {
		return c.unexpected(update)
	}
	p.rivals = max(p.rivals-1, 0)
	return c.checkUpdate(update, p.route.Direct)
}

// leave ends the publisher while entries are in flight.
func (p *producer) leave(c *conn) error {
	if p.a.Chance(3) {
		return p.deletePublisher(c)
	}
	return errCrashed
}

func (p *producer) deletePublisher(c *conn) error {
	code, _, err := c.ask(proto.DeletePublisher, p.id)
	wasDropped := slices.ContainsFunc(c.early, func(f proto.Frame) bool { return f.Key == proto.MetadataUpdate })
	c.early = nil
	if err == nil && code != proto.OK && (code != proto.NoPublisher || !wasDropped) {
		return c.violation("the deletion of a publisher got %v", code)
	}
	return err
}
