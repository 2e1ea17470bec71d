package replicate

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"
)

// script runs a file of testdata: each command does one thing to one member,
// and prints what the member then hands to its log, sends, and applies.
//
//	group voters=(1,2,3)          creates the members, with empty logs
//	campaign|tick|advance|complete|crash|restart|status|log id=1
//	propose id=1 [lines]          proposes one entry per line
//	sync id=1 [n=2]               makes the n oldest writes durable, or all writes by default
//	crash id=1 [keep=1]           "keep" is the number of pending writes that survive
//	fail id=1                     the disk breaks
//	checkpoint id=1 index=3       raises the log's floor
//	deliver [to=2] [n=1]          messages reach their receivers, which then advance
//	drop [to=2]                   messages are lost
//	flush id=1                    syncs, completes and advances until nothing is left to do
//	exchange [among=(1,2)]        flushes and delivers until nothing is left to do; messages to
//	                              other members are lost
//	forget|paused|need-snapshot|retain-from id=1
//	read-index id=1 n=5           asks whether the member leads; the command read-confirmed
//	                              prints the result
//	fence|raise-term id=1 term=5  the command "fence" also prints the durable fence, which is
//	                              the term below which the member refuses leaders
//	disable-elections id=1 [off]
//	transfer|unreachable|send-commits id=1 to=2
//	send-delayed|expect-quorum id=1
//	confirmed id=1                prints the index that each quorum has reached
//	install id=3 from=1           member 3 installs member 1's newest checkpoint
type script struct {
	members []*member
	quiet   bool // messages and writes are not printed
	out     strings.Builder
}

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		seedRaft(t, 1)
		s := &script{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.out.Reset()
			s.run(t, d)
			if s.out.Len() == 0 {
				return "ok\n"
			}
			return s.out.String()
		})
	})
}

func (s *script) run(t *testing.T, d *datadriven.TestData) {
	switch d.Cmd {
	case "group":
		s.group(d)
		return
	case "deliver", "drop":
		s.deliver(d)
		return
	case "exchange":
		s.exchange(list(d, "among"))
		return
	}
	var id int
	d.ScanArgs(t, "id", &id)
	m := s.members[id-1]
	switch d.Cmd {
	case "campaign":
		s.report(m, m.node.Campaign())
	case "tick":
		for range option(d, "n", 1) {
			m.node.Tick()
		}
	case "advance":
		s.advance(m)
	case "complete":
		m.complete()
	case "propose":
		for line := range strings.SplitSeq(strings.TrimSpace(d.Input), "\n") {
			_, err := m.node.Propose([]byte(line))
			s.report(m, err)
		}
	case "sync":
		m.log.sync(option(d, "n", -1))
	case "crash":
		m.log.crash(option(d, "keep", 0))
	case "fail":
		m.log.failure = fmt.Errorf("the disk broke")
	case "restart":
		s.report(m, m.start())
	case "checkpoint":
		m.checkpoint(uint64(option(d, "index", 1)))
		m.node.Checkpointed(m.log.floor)
	case "flush":
		s.flush(m)
	case "status":
		s.status(m)
	case "log":
		s.printLog(m)
	default:
		if !s.control(d, m) {
			d.Fatalf(t, "unknown command")
		}
	}
}

// control runs the commands that stand for calls by package elect and by a Node's owner.
func (s *script) control(d *datadriven.TestData, m *member) bool {
	to := uint64(option(d, "to", 0))
	switch d.Cmd {
	case "forget":
		s.report(m, m.node.ForgetLeader())
	case "read-index":
		m.node.ReadIndex(uint64(option(d, "n", 0)))
	case "read-confirmed":
		s.printf("%d", m.node.ReadConfirmed())
	case "paused":
		m.node.Paused()
	case "need-snapshot":
		s.printf("%d", m.node.Transfers().Needed(nil))
	case "retain-from":
		s.printf("%d", m.node.RetainFrom())
	case "raise-term":
		s.report(m, m.node.RaiseTerm(uint64(option(d, "term", 0))))
	case "fence":
		m.node.Fence(uint64(option(d, "term", 0)))
		s.flush(m)
		s.printf("%d refuses terms below %d, and ends at %v", m.config.ID, m.node.Fenced(), m.node.Status().Last)
	case "disable-elections":
		m.node.DisableElectionTimeout(!d.HasArg("off"))
	case "transfer":
		s.report(m, m.node.TransferLeader(to))
	case "send-commits":
		m.node.Outbox().SendCommits(func(id uint64) bool { return id == to })
	case "send-delayed":
		s.printf("delayed %v", m.node.Outbox().AppendsDelayed())
		m.node.Outbox().SendDelayed()
	case "expect-quorum":
		m.node.Outbox().ExpectQuorum(QuorumAll)
	case "unreachable":
		m.node.ReportUnreachable(to)
	case "confirmed":
		s.printf("leader %d", m.node.ConfirmedIndex(QuorumLeader))
		for n := 2; n <= len(s.members); n++ {
			s.printf("%d of %d: %d", n, len(s.members), m.node.ConfirmedIndex(Quorum(n)))
		}
		s.printf("majority %d, all %d", m.node.ConfirmedIndex(QuorumMajority), m.node.ConfirmedIndex(QuorumAll))
	case "members-durable":
		s.printf("%v", m.node.MemberChanges().Durable())
	case "members":
		s.report(m, m.change(d))
	case "install":
		c := s.members[option(d, "from", 1)-1].log.newest()
		adopted, err := m.install(c)
		s.report(m, err)
		s.printf("%d adopts %v: %v", m.config.ID, c.at, adopted)
	default:
		return false
	}
	return true
}

// change proposes to add a voter (vote=N), add a learner or remove a member.
func (m *member) change(d *datadriven.TestData) error {
	kinds := map[string]raftpb.ConfChangeType{
		"vote": raftpb.ConfChangeAddNode, "learn": raftpb.ConfChangeAddLearnerNode, "remove": raftpb.ConfChangeRemoveNode,
	}
	for key, kind := range kinds {
		if id := uint64(option(d, key, 0)); id != 0 {
			return m.node.ProposeConfChange(&raftpb.ConfChange{Type: kind.Enum(), NodeId: &id})
		}
	}
	return ErrMembers
}

func list(d *datadriven.TestData, key string) (ids []uint64) {
	for _, arg := range d.CmdArgs {
		if arg.Key != key {
			continue
		}
		for _, v := range arg.Vals {
			var id uint64
			_, _ = fmt.Sscan(v, &id)
			ids = append(ids, id)
		}
	}
	return ids
}

// exchange flushes the given members (all by default) and delivers their messages until none is left.
func (s *script) exchange(among []uint64) {
	for moved := true; moved; {
		moved = false
		for _, from := range s.members {
			if len(among) > 0 && !slices.Contains(among, from.config.ID) {
				continue
			}
			s.flush(from)
			sent := from.sent
			from.sent = nil
			for _, message := range sent {
				if len(among) > 0 && !slices.Contains(among, message.GetTo()) {
					continue
				}
				to := s.members[message.GetTo()-1]
				s.report(to, to.node.Step(transmit(message)))
				moved = true
			}
		}
	}
}

func option(d *datadriven.TestData, key string, value int) int {
	for _, arg := range d.CmdArgs {
		if arg.Key == key {
			_, _ = fmt.Sscan(arg.Vals[0], &value)
		}
	}
	return value
}

func (s *script) group(d *datadriven.TestData) {
	voters := list(d, "voters")
	s.members, s.quiet = nil, d.HasArg("quiet")
	for _, id := range voters {
		m := newMember(Config{
			ID: id, Voters: voters, Copies: option(d, "copies", 0), MaxUncommitted: 100, MaxApply: 50,
			PiggybackCommits: d.HasArg("piggyback-commits"), LazyAppends: d.HasArg("lazy-appends"),
		})
		s.members = append(s.members, m)
		m.onApply = func(e Entry) { s.printf("%d applies %d/%d %q", id, e.Term, e.Index, e.Payload) }
		if s.quiet {
			m.onApply = nil
			continue
		}
		m.onSend = func(message *raftpb.Message) { s.printf("%d sends %s", id, describe(message)) }
	}
}

func (s *script) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(&s.out, format+"\n", args...)
}

func (s *script) report(m *member, err error) {
	if err != nil {
		s.printf("%d: %v", m.config.ID, err)
	}
}

func (s *script) advance(m *member) {
	had := len(m.log.waiting)
	s.report(m, m.advance())
	for _, a := range m.log.waiting[had:] {
		if s.quiet {
			break
		}
		s.printf("%d writes%s", m.config.ID, describeWrite(a.entries, a.state))
	}
}

func (s *script) flush(m *member) {
	for {
		s.advance(m)
		if len(m.log.waiting)+len(m.completions)+len(m.installed) == 0 || m.node.Status().Err != nil {
			return
		}
		m.log.sync(-1)
		m.complete()
	}
}

// deliver delivers the messages that were pending when it was called, oldest first.
func (s *script) deliver(d *datadriven.TestData) {
	var moving []*raftpb.Message
	for _, m := range s.members {
		m.sent = slices.DeleteFunc(m.sent, func(message *raftpb.Message) bool {
			to := option(d, "to", 0)
			if to != 0 && uint64(to) != message.GetTo() {
				return false
			}
			moving = append(moving, message)
			return true
		})
	}
	if d.Cmd == "drop" {
		return
	}
	for _, message := range moving {
		to := s.members[message.GetTo()-1]
		s.report(to, to.node.Step(message))
		s.advance(to)
	}
}

func (s *script) status(m *member) {
	status := m.node.Status()
	s.printf("%d is %v of term %d, leader %d: commit %d, applied %v, last %v, %d writes of %d entries in flight",
		m.config.ID, status.Role, status.Term, status.Leader, status.Commit, status.Applied, status.Last,
		status.InFlightWrites, status.InFlightEntries)
	if status.Err != nil {
		s.printf("%v", status.Err)
	}
}

func (s *script) printLog(m *member) {
	s.printf("floor %v,%s", m.log.floor, describeWrite(m.log.entries, m.log.state))
}

func describeWrite(entries []Entry, state *HardState) string {
	var b strings.Builder
	for _, e := range entries {
		_, _ = fmt.Fprintf(&b, " %d/%d %q", e.Term, e.Index, e.Payload)
	}
	if state != nil {
		_, _ = fmt.Fprintf(&b, " term %d vote %d commit %d", state.Term, state.Vote, state.Commit)
	}
	return b.String()
}

func describe(m *raftpb.Message) string {
	var b strings.Builder
	_, _ = fmt.Fprintf(&b, "%v to %d, term %d", m.GetType(), m.GetTo(), m.GetTerm())
	if m.GetIndex() != 0 || m.GetLogTerm() != 0 {
		_, _ = fmt.Fprintf(&b, ", at %d/%d", m.GetLogTerm(), m.GetIndex())
	}
	if m.GetReject() {
		_, _ = fmt.Fprintf(&b, ", rejected")
	}
	if m.GetCommit() != 0 {
		_, _ = fmt.Fprintf(&b, ", commit %d", m.GetCommit())
	}
	for _, e := range m.GetEntries() {
		_, _ = fmt.Fprintf(&b, ", %d/%d %q", e.GetTerm(), e.GetIndex(), e.GetData())
	}
	return b.String()
}
