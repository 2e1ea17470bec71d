package elect

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Config configures an Elector.
type Config struct {
	// Group is the group whose leader the Elector watches.
	Group entry.GroupID
	// Self is this broker's name.
	Self string
	// Voters are the names of the brokers that vote in the group, the preferred leader first. Every
	// broker must be given the same order. That order also breaks ties between equal log positions. A
	// learner is not a voter, and only listens.
	Voters []string
	// Listeners are brokers that do not vote but are notified of each promotion (change of leader).
	Listeners []string
	// Jitter returns a random number in [0, 1). It is used to spread repeated campaigns over time.
	Jitter func() float64
	// BalanceLimiter paces transfers of leadership to preferred leaders. All electors of a broker
	// share one limiter. A nil limiter turns balancing off.
	BalanceLimiter *BalanceLimiter
	// IsSick reports whether a broker is much slower than the others, and so should not lead. IsDraining reports
	// whether a broker is giving up its leaderships. Nil means that no broker is.
	IsSick, IsDraining func(name string) bool
	// Timing holds the timeouts. Fields that are zero get their defaults.
	Timing Timing
}

// Timing holds an Elector's timeouts and intervals. If recent beats (the leader's heartbeats) were
// late, LeaderTimeout grows to three times the longest gap between them, but never beyond three times
// its configured value. JoinTimeout, PositionLifetime and CampaignStagger grow in proportion.
type Timing struct {
	// LeaderTimeout is how long a mirror waits for a beat before it opens an election round (see the
	// package documentation). 300 ms by default.
	LeaderTimeout time.Duration
	// JoinTimeout is how long the leader must have been silent before a mirror joins another mirror's
	// round. Until then the mirror objects to the round. 200 ms by default.
	JoinTimeout time.Duration
	// RouteLossGrace is how long beats are ignored after the route to the leader is lost, because
	// those beats may already have been in flight. It must exceed BeatInterval. 60 ms by default.
	RouteLossGrace time.Duration
	// MinRound is the minimum time from the start of a round to a campaign. During that time, a dead
	// leader's last entries may still arrive and change the mirrors' log positions. 5 ms by default.
	MinRound time.Duration
	// GatherTimeout is how long a round waits for living peers that do not answer.
	// 50 ms by default.
	GatherTimeout time.Duration
	// ResendInterval is how often a mirror in a round sends its position. 50 ms by
	// default.
	ResendInterval time.Duration
	// PositionLifetime is how long a received position or objection stays valid. Older ones are
	// ignored, because their sender may be dead. 250 ms by default.
	PositionLifetime time.Duration
	// CampaignInterval is the shortest time between two campaigns of a mirror. Config.Jitter extends
	// it by up to 100%. 50 ms by default.
	CampaignInterval time.Duration
	// VoteTimeout is how long a candidate waits for votes before it campaigns again. Each vote takes
	// an fsync. The candidate campaigns earlier if another candidate splits the votes. 250 ms by
	// default, doubled after each failed campaign of the round, up to 2 s.
	VoteTimeout time.Duration
	// CampaignStagger is the delay between the campaigns of two mirrors that follow each other in a
	// round's ranking of candidates. 150 ms by default.
	CampaignStagger time.Duration
	// FenceTimeout is how long a round waits for fenced positions. A position is fenced if its mirror
	// durably refuses the old leader. Fenced positions are needed if an ack quorum is below the
	// majority. The wait starts again whenever a refused leader is heard. 5 s by default.
	FenceTimeout time.Duration
	// DiskHang is how long the oldest write may wait for its fsync before a log counts
	// as hanging. 250 ms by default.
	DiskHang time.Duration
	// TransferTimeout is how long a transfer of leadership may take before another
	// mirror is tried. 300 ms by default.
	TransferTimeout time.Duration
	// FencedMirrorTimeout is how long a leader tolerates a mirror that refuses the leader's term because
	// of a fence. After that time the leader transfers leadership, which raises the term past the fence.
	// 1 s by default.
	FencedMirrorTimeout time.Duration
	// PreferredUptime is how long the preferred leader must have been alive and caught
	// up before it is given leadership. 3 s by default.
	PreferredUptime time.Duration
	// BalanceCooldown is how long balancing (the transfer of leadership to preferred leaders) pauses
	// after a promotion. The cooldown doubles each time the preferred broker is lost while leading, and
	// resets after 32 cooldown periods without such a loss. 10 s by default.
	BalanceCooldown time.Duration
}

// caughtUp is how many entries a mirror may lack and still be given leadership. raft lets the
// mirror catch up before the transfer, and refuses proposals meanwhile.
const caughtUp = 128

// errConfig is returned by New for a Config that cannot work.
var errConfig = errors.New("elect: bad configuration")

func (c *Config) validate() error {
	if c.Self == "" || len(c.Self) > maxName {
		return fmt.Errorf("%w: Self %q is empty or too long", errConfig, c.Self)
	}
	if c.Jitter == nil {
		return fmt.Errorf("%w: Jitter is nil", errConfig)
	}
	if err := validVoters(c.Voters); err != nil {
		return err
	}
	c.Timing.setDefaults()
	if c.IsSick == nil {
		c.IsSick = nobody
	}
	if c.IsDraining == nil {
		c.IsDraining = nobody
	}
	return nil
}

func nobody(string) bool { return false }

func validVoters(voters []string) error {
	if len(voters) == 0 || len(voters) > maxVoters {
		return fmt.Errorf("%w: the number of voters (%d) is out of range", errConfig, len(voters))
	}
	for i, name := range voters {
		if name == "" || len(name) > maxName || slices.Contains(voters[:i], name) {
			return fmt.Errorf("%w: voters %q: a name is empty, too long or repeated", errConfig, voters)
		}
	}
	return nil
}

func (t *Timing) setDefaults() {
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&t.LeaderTimeout, 300 * time.Millisecond},
		{&t.JoinTimeout, 200 * time.Millisecond},
		{&t.RouteLossGrace, 60 * time.Millisecond},
		{&t.MinRound, 5 * time.Millisecond},
		{&t.GatherTimeout, 50 * time.Millisecond},
		{&t.ResendInterval, 50 * time.Millisecond},
		{&t.PositionLifetime, 250 * time.Millisecond},
		{&t.CampaignInterval, 50 * time.Millisecond},
		{&t.VoteTimeout, 250 * time.Millisecond},
		{&t.CampaignStagger, 150 * time.Millisecond},
		{&t.FenceTimeout, 5 * time.Second},
		{&t.DiskHang, DefaultHang},
		{&t.TransferTimeout, 300 * time.Millisecond},
		{&t.FencedMirrorTimeout, time.Second},
		{&t.PreferredUptime, 3 * time.Second},
		{&t.BalanceCooldown, 10 * time.Second},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
}
