package broker

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simModel is a simple reference model of the queues. The model applies each committed entry as
// soon as any broker has applied that entry. It also records the answers that clients got.
type simModel struct {
	s        *simulation
	groups   map[entry.GroupID]*simModelGroup
	queues   map[entry.QueueID]*simQueue
	enqueued map[string]int      // maps a message's content to the number of queues that got it
	where    map[string]simEntry // maps a message's content to the entry that first enqueued it
	numbered map[string]bool     // the set of publishes that came from producers
	confirms []*simConfirm
	moves    simMoves
	deaths   simDeaths
	retries  simRetries
	timeouts simTimeoutCounts
	led      map[entry.GroupID]map[uint64]string
	// If instead is set, it gets the committed ops, and the model has no queues.
	instead func(op *queue.Op, payload []byte)
}

// simEntry is an entry of a group's log.
type simEntry struct {
	group entry.GroupID
	index uint64
}

// entries returns the number of committed entries.
func (m *simModel) entries() (n int) {
	for _, g := range m.groups {
		n += len(g.log)
	}
	return n
}

type simQueue struct {
	last       []entry.MessageID // the last message id of each priority level: see queue.Level
	newest     uint64            // number of messages enqueued
	active     *simActive        // the single active consumer that got the last message
	live       int
	messages   map[entry.MessageID]*simMessage
	order      map[string]uint64 // for each publisher, the number of its last enqueued message
	quorum     bool              // the queue has the priorities of a quorum queue: see sim_priority_test.go
	delayed    []simDelayed
	hadDelayed bool // a delayed message has become due
	// group serves the queue. From a freeze until the next thaw, it is the group that has served the queue last.
	group entry.GroupID
}

// simMessage is one message in one queue.
type simMessage struct {
	queue   entry.QueueID
	id      entry.MessageID
	content string
	gone    bool // settled or purged
	settled bool
	// settledAt is when the settle was committed.
	settledAt time.Duration
	seen      bool    // a client has received the message
	acked     bool    // a client has acked the message
	ack       simHold // says which channel has acked it last, and when
	// deadLettered is true once the log has an op that requires the message to be dead-lettered.
	deadLettered bool
	time         int64 // when it was enqueued, on the clock of the queue's group
	given        int   // number of deliveries
	plain        int   // deliveries without the redelivered flag
	term         uint64
	first        time.Duration // time of the first delivery
	holds        []simHold
	seenBy       []*simChannel // recorded only if the message has a key
	// late is true if a client settled or requeued the message after the leader had dropped the
	// client's broker. By then another client may already have received the message.
	late bool
	// timedOut is the hold that a consumer timeout ended, until the next delivery.
	timedOut *simHold
}

// simExcuse is how long the effects of a fault may last.
const simExcuse = 3 * time.Second

// simOnItsWay is how long the previous leader's deliveries may still arrive after a change of
// leader.
const simOnItsWay = 50 * time.Millisecond

// simHold records that a channel holds a message.
type simHold struct {
	by    *simChannel
	group entry.GroupID
	term  uint64
	at    time.Duration
}

// leaderChanged reports whether an election lies between a hold and a later delivery. A move alone is none.
func (m *simModel) leaderChanged(h simHold, d *simDelivery) bool {
	if h.group == d.group {
		return h.term != d.term
	}
	return m.groups[h.group].newest != h.term || m.groups[d.group].since >= h.at
}

func newSimModel(s *simulation) *simModel {
	m := &simModel{
		s: s, groups: make(map[entry.GroupID]*simModelGroup), queues: make(map[entry.QueueID]*simQueue),
		enqueued: make(map[string]int), where: make(map[string]simEntry), numbered: make(map[string]bool), deaths: newSimDeaths(),
		led: map[entry.GroupID]map[uint64]string{entry.Topology: {}},
	}
	m.moves = newSimMoves(m)
	for g := range s.groups() {
		m.groups[g], m.led[g] = newSimModelGroup(m, g), make(map[uint64]string)
	}
	return m
}

func hashOf(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

// watch checks that each term has at most one leader.
func (m *simModel) watch(p *simProcess) {
	m.watchLeases()
	for id := range entry.GroupID(m.s.plan.groups + 1) {
		node := p.broker.metadata.Node()
		if id != entry.Topology {
			if p.groups[id] == nil {
				continue
			}
			node = p.groups[id].Node()
		}
		status := node.Status()
		if status.Role != replicate.Leader {
			continue
		}
		switch was := m.led[id][status.Term]; was {
		case "":
			m.led[id][status.Term] = p.of.name
			if g := m.groups[id]; g != nil {
				g.elected = max(g.elected, status.Term)
			}
			m.s.counts.leaders++
			m.s.tell("%s leads group %d in term %d", p.of.name, id, status.Term)
		case p.of.name:
		default:
			m.s.fatalf("%s and %s both lead group %d in term %d", was, p.of.name, id, status.Term)
		}
	}
}

// op applies a committed op of a group.
func (m *simModel) op(p *simProcess, g *simModelGroup, op *queue.Op, payload []byte) {
	at := simPlace{op.Queue, g.id}
	m.noteReturns(g, op)
	switch op.Kind {
	case queue.Create:
		m.create(at, op)
	case queue.Copy, queue.Freeze, queue.Unseal, queue.HandOver, queue.Arrived, queue.Vacate:
		m.moves.step(p, at, op, payload)
	case queue.Enqueue, queue.EnqueueExpiring:
		m.publish(g.id, op, payload)
	case queue.Configure:
		if m.moves.stays[at] != nil {
			m.queues[op.Queue].configure(op)
		}
	case queue.Due:
		if m.moves.serves(at) {
			m.makeDue(at, op.Limit)
		}
	case queue.Settle, queue.Die, queue.Drop, queue.Purge:
		if m.moves.admits(at, op) {
			m.take(m.queues[op.Queue], op)
		}
	}
}

func (m *simModel) create(at simPlace, op *queue.Op) {
	if q := m.queues[at.queue]; q != nil {
		if q.group != at.group {
			m.s.fatalf("group %d creates queue %d, although group %d has it", at.group, at.queue, q.group)
		}
		return
	}
	settings, _ := op.Settings()
	q := &simQueue{
		group: at.group, quorum: settings.QuorumPriorities,
		messages: make(map[entry.MessageID]*simMessage), order: make(map[string]uint64),
	}
	for rank := range entry.MessageID(settings.MaxPriority) + 1 {
		q.last = append(q.last, rank<<54)
	}
	m.queues[at.queue], m.moves.stays[at] = q, new(simStay)
}

// bodyOf returns the body in an op's content, without its padding.
func (m *simModel) bodyOf(op *queue.Op, payload []byte) string {
	content, err := entry.ParseContent(payload[op.Offset : op.Offset+op.Size])
	if err != nil {
		m.s.fatalf("%v", err)
	}
	return strings.TrimRight(string(content.Body), " ")
}

func (m *simModel) publish(g entry.GroupID, op *queue.Op, payload []byte) {
	if m.moves.refuses(g, op) || m.repeated(op) {
		return
	}
	body := m.bodyOf(op, payload)
	for i := range op.Queues() {
		at := simPlace{op.QueueAt(i), g}
		switch {
		case !m.moves.serves(at):
			m.s.fatalf("%s is published to queue %d of group %d, which doesn't have that queue", body, at.queue, g)
		case op.Delay.For > 0:
			m.delay(at, op, body)
		case !m.hasKey(body) && (!m.s.isDead(at.queue) || m.deadLetter(op, body)):
			m.enqueue(at, m.queues[at.queue].rankOf(op), body)
		}
	}
}

// take applies the ops by which messages leave a queue.
func (m *simModel) take(q *simQueue, op *queue.Op) {
	switch op.Kind {
	case queue.Settle:
		for _, message := range q.named(op) {
			m.settle(q, message)
		}
	case queue.Die:
		m.die(q, op)
	case queue.Drop:
		for _, message := range q.named(op) {
			message.deadLettered = true
		}
	case queue.Purge:
		for id, message := range q.messages {
			spared := slices.ContainsFunc(op.Ranges, func(r entry.Range) bool { return r.First <= id && id <= r.Last })
			if id <= op.UpTo && !message.gone && !spared {
				message.gone = true
				q.live--
			}
		}
	}
}

// named returns the messages in an op's ranges that the queue still has.
func (q *simQueue) named(op *queue.Op) (messages []*simMessage) {
	for _, r := range op.Ranges {
		for id := r.First; id <= r.Last; id++ {
			if message := q.messages[id]; message != nil && !message.gone {
				messages = append(messages, message)
			}
		}
	}
	return messages
}

func (m *simModel) enqueue(at simPlace, rank int, content string) {
	q, id := m.queues[at.queue], at.queue
	publisher, number, _ := strings.Cut(content, "/")
	n, _ := strconv.ParseUint(number, 10, 64)
	q.newest++
	q.live++
	last := q.lastOf(rank)
	*last++
	q.messages[*last] = &simMessage{queue: id, id: *last, content: content, time: m.groups[at.group].time}
	if m.s.isDead(id) {
		m.s.counts.dead++
		return
	}
	if last := q.order[publisher]; n <= last && !m.unordered(publisher) {
		m.s.fatalf("%s is enqueued in queue %d after message %d of the same publisher, want publish order", content, id, last)
	}
	q.order[publisher] = n
	m.enqueued[content]++
	m.where[content] = simEntry{at.group, uint64(len(m.groups[at.group].log))}
}

func (m *simModel) settle(q *simQueue, message *simMessage) {
	if m.died(q, message) {
		return
	}
	if !message.acked {
		m.s.fatalf("message %d/%d, %s, is settled, but was neither acked nor dead-lettered", message.queue, message.id, message.content)
	}
	// The leader may have dropped the client's broker while the ack was on its way.
	message.late = message.late || message.ack.by.disturbed(message.ack.at)
	message.gone, message.settled, message.settledAt = true, true, m.s.now
	q.live--
}

// given (a hook) runs when a broker receives a delivery from the leader of a term. A deposed leader
// must not deliver. But deliveries that it sent earlier may arrive late if the receiving broker was
// paused, and the pause was too short for that broker to notice.
func (m *simModel) given(p *simProcess, by entry.GroupID, d *queue.Delivery, term uint64) {
	g := m.groups[by]
	since := g.since
	if p.went-p.since <= pause.Threshold {
		since = max(since, p.went)
	}
	m.moves.given(p, simPlace{d.Queue, by}, d)
	if term < g.newest && m.s.now > since+simOnItsWay {
		m.s.fatalf("%s receives message %d/%d from the leader of term %d, although term %d has had a leader since %v", p.of.name, d.Queue, d.Message, term, g.newest, g.since)
	}
}

// delivered is called when a channel gets a message.
func (m *simModel) delivered(ch *simChannel, d simDelivery) {
	s, term := m.s, d.term
	message := m.held(d)
	if message == nil {
		s.fatalf("%s gets message %d/%d, which does not exist", ch, d.Queue, d.Message)
	}
	s.counts.delivered++
	if d.Redelivered {
		s.counts.redelivered++
	}
	s.tell("%s gets %d/%d %s redelivered %v in term %d", ch, d.Queue, d.Message, message.content, d.Redelivered, term)
	excused := message.given > 0 && s.troubled+simExcuse >= message.first
	// A channel holds a message from its arrival at the broker, however late a slow client reads it.
	excused = excused || (message.given > 0 && ch.disturbed(d.came))
	for _, h := range message.holds {
		excused = excused || h.by.disturbed(h.at) || (m.leaderChanged(h, &d) && h.by.p.of.bumpy >= h.at)
	}
	for _, h := range message.holds {
		if h.by.closed || excused {
			continue
		}
		s.fatalf("%s gets message %d/%d, %s, (redelivered: %v) in term %d, although %s has held the message since %v, in term %d",
			ch, d.Queue, d.Message, message.content, d.Redelivered, term, h.by, h.at, h.term)
	}
	if n := len(message.holds); n > 0 && message.holds[n-1].by == ch && !ch.closed {
		s.fatalf("%s gets %d/%d %s in term %d, although the same channel has held the message since %v", ch, d.Queue, d.Message, message.content, term, message.holds[n-1].at)
	}
	m.notAcked(ch, message, excused)
	// A paused broker may still deliver a message that expired during the pause. A new leader may
	// deliver a message that the previous leader dead-lettered.
	crossed := !message.acked && s.now <= message.settledAt+simOnItsWay
	if message.settled && !excused && !message.late && !crossed && (message.acked || !ch.disturbed(s.now-simExcuse)) {
		s.fatalf("%s gets %d/%d %s, although the message is already settled", ch, d.Queue, d.Message, message.content)
	}
	if message.deadLettered && !ch.disturbed(s.now-simExcuse) { // A dropped broker may still write its buffered deliveries.
		s.fatalf("%s gets %d/%d %s in term %d, although the message is already dead-lettered", ch, d.Queue, d.Message, message.content, term)
	}
	switch {
	case d.Redelivered && d.Deliveries == 0 && message.given == 0:
		s.counts.feigned++
	case !d.Redelivered:
		if message.plain++; message.plain > 1 {
			s.fatalf("%s gets %d/%d %s again without the redelivered flag", ch, d.Queue, d.Message, message.content)
		}
	}
	if excused && len(message.holds) > 0 {
		s.counts.excused++
	}
	if message.given == 0 {
		message.first = s.now
	}
	message.given++
	message.term = term
	message.seen = message.seen || !d.NoAck
	message.holds = append(message.holds, simHold{ch, d.group, term, s.now})
	m.ordered(ch, message, d.Delivery)
	m.alone(ch, d)
	m.keyed(ch, message, d)
	m.notEarly(message, &d)
	m.cameBack(message, &d)
}

// notAcked checks that nothing overtakes an ack from a healthy broker, not even the end of its channel.
func (m *simModel) notAcked(ch *simChannel, message *simMessage, excused bool) {
	ack := message.ack
	if !message.acked || excused || message.late || message.given > 1 || ch.disturbed(m.s.now-simExcuse) {
		return
	}
	if !ack.by.disturbed(message.first-simExcuse) && ack.by.p.of.bumpy < message.first {
		m.s.fatalf("%s gets %d/%d %s, although %s has acked it at %v", ch, message.queue, message.id, message.content, ack.by, ack.at)
	}
}

// ordered checks that a consumer gets first deliveries in order, for each publisher and priority.
func (m *simModel) ordered(ch *simChannel, message *simMessage, d queue.Delivery) {
	if d.Redelivered || message.given > 1 {
		return
	}
	publisher, number, _ := strings.Cut(message.content, "/")
	if m.s.isDead(d.Queue) { // All dead letters count as coming from one publisher.
		death := m.deaths.of(message.content)
		publisher, number = simDead, strconv.Itoa(death.arrived)
	}
	if m.unordered(publisher) {
		return
	}
	n, _ := strconv.ParseUint(number, 10, 64)
	key := fmt.Sprintln(d.Consumer, d.Queue, publisher, d.Message>>54, m.s.keyOf(message.content))
	if last := ch.order[key]; n < last && d.Consumer != 0 {
		m.s.fatalf("%s gets %s from queue %d after message %d of the same publisher, want publish order", ch, message.content, d.Queue, last)
	}
	ch.order[key] = n
}

// simActive is a queue's single active consumer.
type simActive struct {
	by *simChannel
	id queue.ConsumerID
	at time.Duration
}

// gone reports whether this consumer may have been replaced as the active consumer by now.
func (a *simActive) gone() bool {
	return a == nil || a.by.closed || a.by.disturbed(a.at) || slices.ContainsFunc(a.by.consumers, func(c *simConsumer) bool {
		return c.ID == a.id && c.leaves
	})
}

// reaches reports whether a group's leader can reach a process. If a process is unreachable, the
// leader may deliver that process's unacked messages to other consumers.
func (s *simulation) reaches(g entry.GroupID, p *simProcess) bool {
	leader := s.leader(g)
	return leader == nil || leader == p.of || leader.process.up[p.of.name]
}

// alone is the check that a queue's single active consumer stays active until it leaves.
func (m *simModel) alone(ch *simChannel, d simDelivery) {
	q, now := m.queues[d.Queue], &simActive{ch, d.Consumer, m.s.now}
	if !m.s.plan.single || d.Queue != m.s.queues[1] || d.Consumer == 0 || now.gone() {
		return
	}
	if d.term < m.groups[d.group].newest && ch.disturbed(m.s.now-simExcuse) {
		return // A partitioned broker has kept this delivery of an earlier leader, because it lacked a body.
	}
	if was := q.active; was != nil && was.id != now.id && !was.gone() && m.s.reaches(d.group, was.by.p) {
		m.s.fatalf("%s gets message %d/%d while consumer %d of %s is still the active one", ch, d.Queue, d.Message, was.id, was.by)
	}
	if q.active == nil || q.active.id != now.id {
		q.active = now
	}
}

// release records that a channel has requeued or settled a message.
func (m *simModel) release(ch *simChannel, d simDelivery) {
	message := m.held(d)
	for _, h := range message.holds {
		message.late = message.late || (h.by == ch && ch.disturbed(h.at))
	}
	message.holds = slices.DeleteFunc(message.holds, func(h simHold) bool { return h.by == ch })
}

// final checks that all messages were consumed.
func (m *simModel) final() {
	m.kept()
	m.moves.final()
	for id, q := range m.queues {
		for i, message := range q.messages {
			if !message.gone {
				m.s.fatalf("message %d/%d, %s, is left in group %d, want all messages consumed", id, i, message.content, q.group)
			}
		}
	}
}
