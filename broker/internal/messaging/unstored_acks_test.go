package messaging

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// leaderlessGroup answers the end of a channel at once, as a gateway without a leader does.
type leaderlessGroup struct{ recordingGroup }

func (*leaderlessGroup) EndChannel(_ queue.ChannelID, _ gateway.Failed, _ bool, done func()) { done() }

// closer is a client that acks a message, and then closes something.
type closer struct {
	group    leaderlessGroup
	conn     *Connection
	channels [2]*Channel
	ended    bool // the broker has stopped waiting
}

func ackInGroup(t *testing.T, id entry.GroupID) *closer {
	u := &closer{}
	s := newTestService(topology.New(), &u.group)
	s.held.SetLimits(1 << 30)
	u.conn = newClient(s, nil)
	for i := range u.channels {
		var err error
		u.channels[i], err = u.conn.OpenChannel(uint16(i+1), textPeer{})
		testsupport.Must(t, err)
	}
	u.channels[0].getterQueue(&topology.Queue{ID: 1}, u.conn.submitter.buffer(id)).settle(1, Acked)
	return u
}

func (u *closer) closeChannel(i int) {
	u.channels[i].Close(text("close-ok"))
	u.channels[i].Await()
}

// begin starts a close, and waits until that waits.
func (u *closer) begin(request func(*closer)) {
	go func() {
		request(u)
		u.ended = true
	}()
	synctest.Wait()
}

var closes = map[string]func(*closer){
	"channel":    func(u *closer) { u.closeChannel(0) },
	"connection": func(u *closer) { u.conn.ReleaseInOrder() },
}

func TestACloseIsAnsweredOnlyOnceItsAcksAreStored(t *testing.T) {
	stored := raftgroup.Outcome{Index: 1}
	stopped := raftgroup.Outcome{Err: errors.New("the broker stops")}
	// The first outcome is the ack's, and the second the barrier's.
	cases := map[string]struct {
		outcomes []raftgroup.Outcome
		answers  bool
	}{
		"stored":            {[]raftgroup.Outcome{stored}, true},
		"before its fsync":  {[]raftgroup.Outcome{{Index: 1, Early: true}, stored}, true},
		"at a weak quorum":  {[]raftgroup.Outcome{{}, stored}, true},
		"after a timeout":   {[]raftgroup.Outcome{{Err: raftgroup.ErrPublishTimeout}, stored}, true},
		"by a broker's end": {[]raftgroup.Outcome{stopped, stopped}, false},
	}
	for what, request := range closes {
		for name, c := range cases {
			synctest.Test(t, func(t *testing.T) {
				u := ackInGroup(t, 1)
				u.begin(request)
				for i, outcome := range c.outcomes {
					if u.ended {
						t.Fatalf("BROKEN PROMISE: %s: the close of the %s is answered before its ack is stored", name, what)
					}
					u.group.taken[i].Done(outcome)
					synctest.Wait()
				}
				if runs := u.conn.State() == Running; !u.ended || runs != c.answers {
					t.Errorf("%s: the close of the %s has ended: %t, without an error: %t; want true and %t", name, what, u.ended, runs, c.answers)
				}
			})
		}
	}
}

func TestACloseFailsIfItsAcksFindNoLeader(t *testing.T) {
	for what, request := range closes {
		synctest.Test(t, func(t *testing.T) {
			u := ackInGroup(t, 1)
			began := time.Now()
			request(u)
			if waited := time.Since(began); waited != releaseTimeout || u.conn.State() != Closing {
				t.Errorf("the close of the %s has ended after %v in the state %d, want an error after %v", what, waited, u.conn.State(), releaseTimeout)
			}
		})
	}
}

func TestACloseWaitsOnlyForItsOwnAcksInStoredQueues(t *testing.T) {
	for name, c := range map[string]struct {
		group   entry.GroupID
		channel int
	}{"another channel's ack": {1, 1}, "a queue in memory": {entry.Volatile, 0}} {
		synctest.Test(t, func(t *testing.T) {
			u := ackInGroup(t, c.group)
			began := time.Now()
			u.closeChannel(c.channel)
			if waited := time.Since(began); waited > 0 || u.conn.State() != Running {
				t.Errorf("%s: the close has ended after %v in the state %d, want an answer at once", name, waited, u.conn.State())
			}
		})
	}
}

func TestAnAckStopsLingeringOnceAClientWaits(t *testing.T) {
	for name, wait := range map[string]func(*closer){
		"stored":   func(u *closer) { u.conn.AwaitStored() },
		"confirms": func(u *closer) { u.conn.AwaitConfirms() },
		"mark":     func(u *closer) { u.conn.Mark().AwaitConfirms() },
	} {
		synctest.Test(t, func(t *testing.T) {
			u := ackInGroup(t, 1)
			u.conn.Flush()
			u.begin(wait)
			taken := u.group.taken
			if len(taken) != 2 || !taken[0].MayLinger || taken[1].MayLinger {
				t.Errorf("%s: %d submissions, want the lingering ack, and then one that doesn't linger", name, len(taken))
			}
			taken[0].Done(raftgroup.Outcome{Index: 1})
			synctest.Wait()

			u = ackInGroup(t, 1)
			u.conn.Flush()
			u.group.taken[0].Done(raftgroup.Outcome{Index: 1})
			u.begin(wait)
			if len(u.group.taken) != 1 {
				t.Errorf("%s: a wait after the ack's result costs another submission", name)
			}
		})
	}
}
