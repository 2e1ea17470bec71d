package messaging

import (
	"math"

	"github.com/mirrormq/mirrormq/queue"
)

// A consumer of AMQP 1.0 pulls: it gets only as many messages as its client has asked for, and settling gives no
// credit. There are two accounts:
//
//   - The client's credit is the number of messages that the client still wants. The connection's writer counts it,
//     because the writer knows what was really sent.
//   - The group's credit is the part of the client's credit that the writer has granted to the queue's group. The
//     writer grants it in portions, so that at most consumer.maxUnwritten deliveries wait for the socket.
//
// For other consumers, each written delivery gives the group its credit back. Here, the group gets new credit only as
// far as the client has some left.
//
// The client's credit is pullCredit.credit.Left, and the group's is pulled.granted. Each delivery that the writer
// appends to its output lowers both by one. The writer "holds back" a delivery that has arrived but can't be sent yet,
// for example because of flow control. Such a delivery still counts in both accounts.
//
// A client may also drain: it asks for the messages that are ready now, and gives up the rest of its credit. For
// example, it drains with a credit of 10, and the queue has 3 messages:
//
//  1. SetCredit notes that an answer is due. regulate grants 10, and calls reclaim, which sets "asking".
//  2. The group delivers 3 messages, and then answers reclaim. Both accounts are at 7.
//  3. Credit is left over, so the queue had no more. reclaim's callback sets "exhausted", and the group's credit to 0.
//  4. ResumeCredit uses up the client's other 7, and appends the answer.
//
// If the group uses all its credit in step 2, and the client has more, regulate grants the next portion and asks again.

// Credit is a sender's account of AMQP 1.0's link credit (section 2.6.7). It stores the remaining credit, not the
// count at which the credit ends: a credit may use all 32 bits, but the difference of two counts that wrap around
// can express only 31.
type Credit struct {
	Count uint32 // the deliveries so far, with the credit that drains have used up; it wraps around
	Left  uint32 // the messages that the receiver still wants
}

// Set takes the credit that the receiver has announced, and the number of deliveries that the receiver had seen by
// then. The deliveries that were still on their way use up a part of that credit: if Count is 12, Set(10, 5) leaves 3.
func (c *Credit) Set(count, credit uint32) {
	onTheirWay := int64(int32(c.Count - count))
	c.Left = uint32(min(max(int64(credit)-onTheirWay, 0), math.MaxUint32))
}

// Use counts n deliveries.
func (c *Credit) Use(n uint32) {
	c.Count += n
	c.Left -= min(n, c.Left)
}

// Puller is the protocol's side of a consumer that pulls. Only the connection's writer calls its methods.
type Puller interface {
	// HasRoom reports whether the protocol's flow control lets a delivery be appended now. If not, the consumer's
	// deliveries wait until Connection.Resume, and other output goes on.
	HasRoom() bool
	// HasRoomForPiece reports whether Sink.AppendPiece may continue a large body now. If not, the rest waits
	// until Connection.Resume, and HasRoom must be false until the last piece.
	HasRoomForPiece() bool
	// Encode returns a whole message as the client gets it: see Delivery.IsEncoded. Its result depends only on the
	// message, because it may be called again for the rest.
	Encode(Delivery) []byte
	// AppendCredit answers Channel.SetCredit with the number of deliveries so far, and the credit that is left.
	// It returns false if the answer must wait until Channel.ResumeCredit.
	AppendCredit(dst []byte, count, credit uint32, drained bool) (extended []byte, done bool)
	// AppendActivity says whether the consumer is the single active consumer of its quorum queue. It follows the first
	// call of Channel.SetCredit, and each change. Its other arguments and its results are as in AppendCredit.
	AppendActivity(dst []byte, count, credit uint32, isActive bool) (extended []byte, done bool)
	// AppendTimedOut says that a quorum queue has taken its messages back because of the consumer timeout. The consumer
	// has ended, but Channel.Consume may start another one, which gets the rest of the credit.
	AppendTimedOut(dst []byte) []byte
}

// pullCredit is the account of a channel's one consumer that pulls. The writer owns it.
type pullCredit struct {
	Puller
	consumer  *consumer // nil until it is attached
	credit    Credit
	drain     bool // the latest SetCredit has asked to drain
	answerDue bool // the client still waits for Puller.AppendCredit
	isSet     bool // the client has called SetCredit
	// told is what Puller.AppendActivity has last said, if hasTold is set.
	told, hasTold bool
}

// pulled is a consumer's part of the account. The writer owns it.
type pulled struct {
	granted   int  // credit that the group has got, and whose deliveries are not appended yet
	asking    bool // the group has yet to give its unused credit back: see reclaim
	exhausted bool // a drain has found no more messages
	isActive  bool // the consumer is its queue's single active consumer
}

// left returns how many more messages the client wants.
func (l *pullCredit) left() int { return int(min(l.credit.Left, math.MaxInt32)) }

// SetCredit says that the client wants "credit" more messages after its first "count" deliveries. With echo, the
// client asks for the broker's own count and credit. With drain, the consumer gets what the queue has now, and loses
// the rest of its credit. If drain or echo is set, Puller.AppendCredit follows the deliveries. REQUIRES: the
// channel's consumer pulls.
func (ch *Channel) SetCredit(count, credit uint32, drain, echo bool) {
	l := ch.pull
	ch.conn.SendInOrder(0, func(dst []byte) []byte {
		l.credit.Set(count, credit)
		l.isSet = true
		// An earlier echo that is unanswered still needs its answer. An earlier drain doesn't, because this call
		// replaces that drain.
		owesEcho := l.answerDue && !l.drain
		l.drain = drain
		l.answerDue = drain || echo || owesEcho
		if l.consumer != nil {
			l.consumer.exhausted = false
		}
		return ch.ResumeCredit(dst)
	})
}

// ResumeCredit brings the group's credit up to date, and appends an answer that is due. Only the writer may call it.
func (ch *Channel) ResumeCredit(dst []byte) []byte {
	l := ch.pull
	s := l.consumer
	if s == nil || !ch.IsOpen() {
		return dst
	}
	s.regulate()
	dst = l.appendActivity(dst)
	if !s.mayAnswer() {
		return dst
	}
	// A drain ends by using up the credit for which there were no messages.
	if l.drain {
		l.credit.Use(l.credit.Left)
	}
	dst, done := l.AppendCredit(dst, l.credit.Count, l.credit.Left, l.drain)
	l.answerDue = !done
	return dst
}

// appendActivity calls Puller.AppendActivity if that has news.
func (l *pullCredit) appendActivity(dst []byte) []byte {
	s := l.consumer
	if !l.isSet || (l.hasTold && l.told == s.isActive) || s.queue.Type != "quorum" || s.queue.Arguments["x-single-active-consumer"] != true {
		return dst
	}
	dst, done := l.AppendActivity(dst, l.credit.Count, l.credit.Left, s.isActive)
	if done {
		l.told, l.hasTold = s.isActive, true
	}
	return dst
}

// activated implements gateway.Receiver.Activated.
func (cs *consumerSet) activated(id queue.ConsumerID, isActive bool) {
	s := cs.consumerByID(id)
	if s == nil || s.channel.pull == nil {
		return
	}
	cs.outbox.SendInOrder(0, func(dst []byte) []byte {
		s.isActive = isActive
		return s.channel.ResumeCredit(dst)
	})
}

// mayAnswer reports whether a due answer to SetCredit can be sent. The group must hold no more credit than the client has
// left, and none after a drain. Otherwise an unwanted delivery could follow the answer.
func (s *consumer) mayAnswer() bool {
	l := s.channel.pull
	if !l.answerDue || !s.isCurrent() || s.asking {
		return false
	}
	if s.granted == 0 {
		return true
	}
	return !l.drain && s.granted <= l.left()
}

// isCurrent reports whether the consumer may get its channel's credit.
func (s *consumer) isCurrent() bool { return s.channel.pull.consumer == s }

// beginPulling makes an attached consumer the one that gets its channel's credit. Safe from any goroutine.
func (s *consumer) beginPulling() {
	ch := s.channel
	if ch.pull == nil {
		return
	}
	ch.conn.SendInOrder(0, func(dst []byte) []byte {
		ch.pull.consumer = s
		return ch.ResumeCredit(dst)
	})
}

// regulate brings the group's credit in line with the client's. It grants the missing credit, and takes credit back if
// the client drains, or has lowered its credit.
func (s *consumer) regulate() {
	// The group's credit stays as it is while a Reclaim is unanswered, and after a drain has emptied the queue.
	if !s.isCurrent() || s.asking || s.exhausted {
		s.grantAndSettle(0)
		return
	}
	s.grantAndSettle(s.nextGrant())
	l := s.channel.pull
	switch {
	case s.granted <= s.heldBack: // The group has used all its credit.
	case s.granted > l.left():
		s.reclaim(false) // The group must not drain now: it would deliver too many messages.
	case l.drain:
		s.reclaim(true)
	}
}

// nextGrant returns how much more credit the group gets now. Each grant is a message to the leader, so a small one is
// put off if possible. With a maxUnwritten of 512, and no drain:
//
//	client's  group's  grant
//	1000      0        512
//	900       412      0: only 100 are missing, which is less than a quarter of 512
//	872       384      128
//	500       450      50: that is little, but it is all that the client has left
//	10        450      0
func (s *consumer) nextGrant() int {
	l := s.channel.pull
	missing := min(l.left(), s.maxUnwritten) - s.granted
	isLastCredit := l.left() <= s.maxUnwritten
	if isLastCredit || missing >= s.maxUnwritten/4 || l.drain {
		return max(missing, 0)
	}
	return 0
}

// grantAndSettle gives credit, which may be 0, to the group or to a stream's pump. The same message to the group
// settles the written deliveries that need no ack.
func (s *consumer) grantAndSettle(credit int) {
	s.granted += credit
	if s.stream != nil {
		s.stream.grant(credit)
	} else if credit > 0 || len(s.unsettled) > 0 {
		s.channelQueue.buffer.group.Credit(s.id, credit, s.unsettled)
	}
	s.unsettled = nil
}

// reclaim takes all unused credit back from the group. With drain, the group first uses that credit for the messages
// that it has. The group's answer follows its deliveries.
func (s *consumer) reclaim(drain bool) {
	s.asking = true
	ch := s.channel
	// When the writer calls takeAnswer, each delivery is appended or held back. Any granted credit beyond the held-back
	// ones is unused. After a drain, that shows that the queue had no more messages.
	takeAnswer := func(dst []byte) []byte {
		s.asking = false
		s.exhausted = drain && ch.pull.drain && s.granted > s.heldBack
		s.granted = s.heldBack
		return ch.ResumeCredit(dst)
	}
	done := func() { ch.conn.SendInOrder(0, takeAnswer) }
	if s.stream != nil {
		s.reclaimFromStream(drain, done)
	} else {
		s.channelQueue.buffer.group.Reclaim(s.id, drain, done)
	}
}

// afterPull runs after each written batch. It renews the group's credit. It also queues ResumeCredit if an answer is ready.
func (s *consumer) afterPull() {
	s.regulate()
	if s.mayAnswer() {
		s.channel.conn.SendInOrder(0, s.channel.ResumeCredit)
	}
}
