package queue

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// script runs testdata/*.txt. Each directive is one broker action on a machine and its dispatcher.
// Proposals stay pending until the directive `commit` applies all of them, or only the first few.
// The applied proposals form one entry, with one submission per proposal.
type script struct {
	m        *Machine
	d        *Dispatcher
	fx       Effects
	now      int64 // set by the directive `clock`
	proposed []modelSubmission
	raw      [][]byte // the encoded ops of each proposal
	out      strings.Builder
}

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		if filepath.Ext(path) != ".txt" {
			return // rapid stores its failing cases in this directory.
		}
		m := NewMachine()
		s := &script{m: m, d: NewDispatcher(m)}
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			s.out.Reset()
			s.step(t, td)
			if s.out.Len() == 0 {
				return "ok\n"
			}
			return s.out.String()
		})
	})
}

// args are a directive's arguments.
type args struct {
	t  *testing.T
	td *datadriven.TestData
}

func (a args) text(name string) (string, bool) {
	for _, arg := range a.td.CmdArgs {
		if arg.Key == name {
			return strings.Join(arg.Vals, ","), true
		}
	}
	return "", false
}

func (a args) number(name string) uint64 {
	s, ok := a.text(name)
	if !ok {
		return 0
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		a.td.Fatalf(a.t, "%s: %v", name, err)
	}
	return uint64(n)
}

func (a args) flag(name string) bool { _, ok := a.text(name); return ok }
func (a args) queue() entry.QueueID  { return entry.QueueID(a.number("queue")) }
func (a args) channel() ChannelID    { return ChannelID(a.number("channel")) }
func (a args) consumer() ConsumerID  { return ConsumerID(a.number("consumer")) }
func (a args) milliseconds(name string) time.Duration {
	return time.Duration(a.number(name)) * time.Millisecond
}
func (a args) ids(name string) []entry.Range {
	text, _ := a.text(name)
	var ranges []entry.Range
	for part := range strings.SplitSeq(text, ",") {
		first, last, both := strings.Cut(part, "-")
		if !both {
			last = first
		}
		ranges = append(ranges, entry.Range{First: a.id(first), Last: a.id(last)})
	}
	return ranges
}

// id parses a message id in the form number or rank:number.
func (a args) id(text string) entry.MessageID {
	rank, number, ranked := strings.Cut(text, ":")
	if !ranked {
		rank, number = "0", text
	}
	r, err1 := strconv.Atoi(rank)
	n, err2 := strconv.ParseUint(number, 10, 64)
	if err1 != nil || err2 != nil {
		a.td.Fatalf(a.t, "invalid id %q, want number or rank:number", text)
	}
	return entry.MessageID(baseOf(r) + n)
}

// named formats an id as rank:number, omitting rank 0.
func named(id entry.MessageID) string {
	if rank := int(id >> rankShift); rank > 0 {
		return fmt.Sprintf("%d:%d", rank, uint64(id)-baseOf(rank))
	}
	return fmt.Sprint(uint64(id))
}

func namedAll(ranges []entry.Range) string {
	var s []string
	for _, r := range ranges {
		s = append(s, "{"+named(r.First)+" "+named(r.Last)+"}")
	}
	return "[" + strings.Join(s, " ") + "]"
}

func (s *script) step(t *testing.T, td *datadriven.TestData) {
	a := args{t, td}
	switch td.Cmd {
	case "create":
		ops := AppendCreate(nil, a.queue(), Settings{
			Name: fmt.Sprint("q", a.queue()), Expires: a.flag("ttl"), MessageTTL: a.milliseconds("ttl"),
			LimitsDeliveries: a.flag("returns"), DeliveryLimit: uint32(a.number("returns")),
			LimitsLength: a.flag("length"), MaxLength: a.number("length"), LimitsBytes: a.flag("bytes"), MaxBytes: a.number("bytes"),
			Overflow: Overflow(a.number("overflow")), MaxPriority: uint8(a.number("priorities")), SingleActive: a.flag("single"),
			QuorumPriorities: a.flag("quorum"),
		})
		if !a.flag("unreserved") {
			for rank := range a.number("priorities") + 1 { // Reserve ahead: most scripts don't test the high-water mark.
				ops = AppendReserve(ops, a.queue(), entry.MessageID(baseOf(int(rank))+1000))
			}
		}
		s.propose(a, ops)
	case "publish":
		var queues []entry.QueueID
		for _, r := range a.ids("queues") {
			queues = append(queues, entry.QueueID(r.First))
		}
		var ops []byte
		for i := range max(a.number("n"), 1) {
			if producer, ok := a.text("producer"); ok {
				ops = AppendProducerSequence(ops, "/", "", []byte(producer), a.number("number")+i)
			}
			if a.flag("priority") {
				ops = AppendPriority(ops, uint8(a.number("priority")))
			}
			if a.flag("expiration") {
				ops = AppendEnqueueExpiring(ops, a.milliseconds("expiration"), queues, 4)
			} else {
				ops = AppendEnqueue(ops, queues, 4)
			}
			ops = append(ops, "body"...) // This is not an entry.Content, so all 4 bytes count as the message's size.
		}
		s.propose(a, ops)
	case "ack":
		fmt.Fprintf(&s.out, "%d held\n", s.d.Settle(a.channel(), a.queue(), a.ids("ids")))
		s.propose(a, AppendSettle(nil, a.queue(), a.ids("ids")))
	case "requeue":
		fmt.Fprintf(&s.out, "%d held\n", s.d.Requeue(a.channel(), a.queue(), a.ids("ids")))
		s.propose(a, AppendRequeue(nil, a.queue(), a.ids("ids")))
	case "reject":
		fmt.Fprintf(&s.out, "%s\n", namedAll(s.d.Reject(a.channel(), a.queue(), a.ids("ids"))))
	case "resubmitted":
		ops := AppendSettle(AppendRequeue(nil, a.queue(), a.ids("ids")), a.queue(), a.ids("ids"))
		s.d.Resubmitted(ops)
		s.propose(a, ops)
	case "delete":
		s.propose(a, AppendDelete(nil, a.queue(), a.flag("if-empty")))
	case "delete-empty":
		unready := s.d.NotReady(a.queue())
		fmt.Fprintf(&s.out, "but %s\n", namedAll(unready))
		s.propose(a, AppendDeleteEmpty(nil, a.queue(), unready))
	case "purge":
		upto, except := s.d.PurgeArguments(a.queue())
		fmt.Fprintf(&s.out, "up to %s but %s\n", named(upto), namedAll(except))
		s.propose(a, AppendPurge(nil, a.queue(), upto, except))
	case "reserves":
		if s.d.NeedsReserve() {
			fmt.Fprintln(&s.out, "needed now")
		}
		s.propose(a, s.d.AppendReserves(nil))
	case "unacked-reports":
		s.propose(a, s.d.AppendUnackedReports(nil))
	case "add-recipient":
		s.propose(a, AppendAddRecipient(nil, entry.SessionID(a.number("of"))))
	case "remove-recipient":
		s.propose(a, AppendRemoveRecipient(nil, entry.SessionID(a.number("of"))))
	case "mark-redelivered":
		s.propose(a, AppendMarkRedelivered(nil, a.queue()))
	case "commit":
		s.commit(int(a.number("first")))
	case "lead":
		s.lead(a)
	case "state":
		s.state(a)
	default:
		s.dispatcherStep(a)
	}
}

func (s *script) dispatcherStep(a args) {
	deliver := func(d Delivery) { s.delivery(a, d) }
	switch a.td.Cmd {
	case "attach":
		precedence := a.number("precedence")
		if a.flag("active") {
			precedence |= activeFlag
		}
		err := s.d.Attach(Consumer{
			ID: a.consumer(), Channel: a.channel(), Queue: a.queue(), NoAck: a.flag("no-ack"), Exclusive: a.flag("exclusive"),
			Prefetch: uint32(a.number("prefetch")), MaxUnwritten: uint32(a.number("max-unwritten")), Priority: int32(a.number("priority")), Precedence: precedence,
		})
		if err != nil {
			fmt.Fprintln(&s.out, err)
		}
		s.precedence(a.consumer())
	case "newly-active":
		GiveWay(s.d, s.precedence)
		s.d.NewlyActive(s.precedence)
	case "detach":
		s.d.Detach(a.consumer())
	case "restore-unacked":
		if refused := s.d.RestoreUnacked(a.consumer(), a.channel(), a.queue(), a.ids("ids")); len(refused) > 0 {
			fmt.Fprintf(&s.out, "%s not the channel's\n", namedAll(refused))
		}
	case "recovered":
		s.d.Recovered()
	case "pause":
		s.d.Pause(a.consumer())
	case "unpause":
		s.d.Unpause(a.consumer())
	case "suspend":
		s.d.Suspend(a.channel())
	case "reattach":
		fmt.Fprintln(&s.out, s.d.Reattach(a.consumer(), uint32(a.number("n"))))
	case "resume":
		has := func(_ ChannelID, _ entry.QueueID, m entry.MessageID) bool { return within(a.ids("has"), m) }
		for _, c := range s.d.Resume([]ChannelID{a.channel()}, has, deliver) {
			fmt.Fprintf(&s.out, "queue %d: %s requeued\n", c.Queue, namedAll(c.Ranges))
			s.propose(a, AppendRequeue(nil, c.Queue, c.Ranges))
		}
	case "resend":
		if d, ok := s.d.Resend(a.consumer(), entry.MessageID(a.number("id"))); ok {
			deliver(d)
		}
	case "channel-prefetch":
		s.d.SetChannelPrefetch(a.channel(), uint32(a.number("n")))
	case "credit":
		s.d.Credit(a.consumer(), uint32(a.number("n")))
	case "dispatch":
		if a.flag("queue") {
			s.d.dispatchOnly(a.queue(), deliver)
		} else if a.flag("quiet") {
			n := 0
			s.d.DispatchPending(func(Delivery) { n++ })
			fmt.Fprintf(&s.out, "%d given\n", n)
		} else {
			s.d.DispatchPending(deliver)
		}
	case "get":
		if d, remaining, ok := s.d.Get(a.queue(), a.channel(), a.flag("no-ack")); ok {
			deliver(d)
			fmt.Fprintf(&s.out, "%d remain\n", remaining)
		} else if remaining > 0 {
			fmt.Fprintf(&s.out, "%d above the high-water mark\n", remaining)
		} else {
			fmt.Fprintln(&s.out, "empty")
		}
	case "clock":
		s.now = int64(a.milliseconds("ms"))
		s.d.AdvanceClock(s.now)
	case "removable":
		s.d.Removable(func(q entry.QueueID, why Cause, ranges []entry.Range) {
			fmt.Fprintf(&s.out, "queue %d: %s %v\n", q, namedAll(ranges), why)
			if a.flag("drop") {
				s.propose(a, AppendDrop(nil, q, ranges))
			} else {
				s.propose(a, AppendSettle(nil, q, ranges))
			}
		})
	case "close":
		var channels []ChannelID
		for _, r := range a.ids("channels") {
			channels = append(channels, ChannelID(r.First))
		}
		for _, c := range s.d.CloseChannels(channels...) {
			fmt.Fprintf(&s.out, "queue %d: %s\n", c.Queue, namedAll(c.Ranges))
			s.propose(a, AppendRequeue(nil, c.Queue, c.Ranges))
		}
	default:
		a.td.Fatalf(a.t, "unknown directive")
	}
}

// precedence prints a consumer's precedence, in a queue with a single active consumer.
func (s *script) precedence(id ConsumerID) {
	switch n := s.d.Precedence(id); {
	case n >= activeFlag:
		fmt.Fprintf(&s.out, "consumer %d is active with precedence %d\n", id, n-activeFlag)
	case n > 0:
		fmt.Fprintf(&s.out, "consumer %d has precedence %d\n", id, n)
	}
}

func (s *script) propose(a args, ops []byte) {
	s.proposed = append(s.proposed, modelSubmission{session: entry.SessionID(a.number("session")), seq: a.number("seq")})
	s.raw = append(s.raw, ops)
}

func (s *script) delivery(a args, d Delivery) {
	fmt.Fprintf(&s.out, "queue %d message %s -> consumer %d of %d", d.Queue, named(d.Message), d.Consumer, d.Channel)
	if d.Redelivered {
		fmt.Fprintf(&s.out, " redelivered, requeued %d times", d.Deliveries)
	}
	if d.NoAck {
		fmt.Fprint(&s.out, " no-ack")
		s.propose(a, AppendSettle(nil, d.Queue, []entry.Range{{First: d.Message, Last: d.Message}}))
	}
	fmt.Fprintln(&s.out)
}

func (s *script) commit(n int) {
	if n == 0 {
		n = len(s.proposed)
	}
	payload := AppendBatch(nil, max(s.now, 1000*int64(s.m.Applied()+1)))
	for i, one := range s.proposed[:n] {
		payload = AppendSubmission(payload, one.session, one.seq, s.raw[i])
	}
	s.proposed, s.raw = s.proposed[n:], s.raw[n:]
	must(s.m.Apply(s.m.Applied()+1, payload, &s.fx))
	fmt.Fprintf(&s.out, "entry %d", s.m.Applied())
	if len(s.fx.Released) > 0 {
		fmt.Fprintf(&s.out, " releases %v", s.fx.Released)
	}
	fmt.Fprintln(&s.out)
	for _, r := range s.fx.Results {
		if r.Duplicate {
			fmt.Fprintf(&s.out, "session %d: %d is a duplicate\n", r.Session, r.Seq)
		}
		for _, o := range r.Ops {
			fmt.Fprintf(&s.out, "op %d: %v: %v %d\n", o.Op, o.Kind, o.Code, o.N)
		}
	}
	if s.fx.Duplicates > 0 {
		fmt.Fprintf(&s.out, "%d duplicates\n", s.fx.Duplicates)
	}
	for _, c := range s.d.Applied(&s.fx) {
		fmt.Fprintf(&s.out, "consumer %d of %d is cancelled\n", c.ID, c.Channel)
	}
}

// lead restarts from a checkpoint, with a new dispatcher.
func (s *script) lead(a args) {
	s.m = restored(a.t, s.m)
	s.d = NewDispatcher(s.m)
	s.d.AdvanceClock(s.now)
	s.proposed, s.raw = nil, nil
}

func (s *script) state(a args) {
	for _, q := range s.m.Queues() {
		info, _ := s.m.Queue(q)
		fmt.Fprintf(&s.out, "queue %d: %d messages, %d bytes, %d ready, %d unacked, %d consumers\n",
			q, info.Messages, info.Bytes, s.d.Ready(q), s.d.Unacked(q), s.d.Consumers(q))
		if a.flag("unacked") {
			q := s.m.queues.byID[q]
			fmt.Fprintf(&s.out, "%d reported unacked with %d bytes, capacity for %d\n", q.unacked.messages, q.unacked.bytes, q.capacity)
		}
		if a.flag("high-water") {
			for rank, l := range append([]Level{info.Level}, info.Lower...) {
				fmt.Fprintf(&s.out, "up to %v may be delivered, up to %v redelivered\n", l.HighWater-entry.MessageID(baseOf(rank)), l.RedeliverTo-entry.MessageID(baseOf(rank)))
			}
		}
	}
	if recipients := s.m.Recipients(); len(recipients) > 0 {
		fmt.Fprintln(&s.out, "recipients", recipients)
	}
	if len(s.m.Queues()) == 0 {
		fmt.Fprintln(&s.out, "no queues")
	}
}
