package standby

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// answerTime bounds the work on one question, and the wait for its answer.
const answerTime = 10 * time.Second

// Config holds a Site's dependencies on the rest of the broker.
type Config struct {
	Life   *lifecycle.State
	Layout *placement.Layout
	Data   datadir.Directory
	Log    *log.Log
	Clock  *clustertime.Clock
	Logger *slog.Logger
	// Disk returns the free space of the data directory's disk, and the limit of its alarm, in bytes.
	Disk func() (free, limit int64)
	// StreamBytes returns the size of the streams in the local replica of a queue group.
	StreamBytes func(context.Context, entry.GroupID) int64
}

// brokers is what a Site needs of cluster.Cluster.
type brokers interface {
	Peers() []peers.PeerInfo
	Trusted(name string) bool
	Address(name string) string
	LevelOf(name string) uint64
	LacksMajority(entry.GroupID) bool
	OwnAlarm() apitypes.Alarm
	NextChange() <-chan struct{}

	AskSite(ctx context.Context, to string, question []byte) ([]byte, error)
	TellSite(to string, question []byte)

	Replica(entry.GroupID) (*raftgroup.Loop, *raftgroup.Checkpointer)
	NextProgress() <-chan struct{}
}

// topologyStore is what a Site needs of metadata.Store.
type topologyStore interface {
	Loop() *raftgroup.Loop
	Node() *replicate.Node
	FormatLevel() uint64
	View(func(*topology.State))
	AnticipateMembers(*memberlist.Members)
	ChangeMembers(context.Context, func(*memberlist.Members) (*memberlist.Members, error)) error
}

// Site holds one broker's state for this package. On a standby, it follows the cuts and handles a promotion. On a
// broker of the active site, it makes the cuts and collects the standbys' reports. It is safe for concurrent use.
type Site struct {
	Config
	cluster  brokers
	metadata topologyStore
	leaderOf func(entry.GroupID) string // "" if the group has no known leader

	cutter  cutter
	reports base.Table[string, *apitypes.Standby] // the latest report of each other standby
	// isPromoting is true from the beginning of a promotion, until another standby refuses it.
	isPromoting atomic.Bool
	// hasListened is true once the active site has had the time to connect to this standby.
	hasListened atomic.Bool
	drought     atomic.Pointer[drought]
	isRelieving atomic.Bool // see full_disk.go
	// haltedUntil is nil unless a standby has asked this broker to propose nothing: see abandon.go.
	haltedUntil atomic.Pointer[time.Time]

	// The groups' loops read these fields. They change only while mu is held. The record is what this broker keeps on
	// disk about its role, such as the newest cut that it has in full.
	record    atomic.Pointer[Record]
	isLimited atomic.Bool  // the groups apply nothing beyond the record's cut, and nothing at all without a cut
	transfers atomic.Int32 // the number of checkpoints that are being received

	cutAdded base.Signal // a cut was added to mu.pending
	mu       struct {
		longlock.Mutex
		pending []*entry.Cut // the cuts whose entries are not all on disk yet, the oldest first
		round   uint64       // rises whenever the cuts that were asked for so far become useless
		written time.Time    // when the record was last written to disk
		isOver  bool         // this broker is leaving the role of a standby, and stores no more cuts
	}
}

// New returns a site with the record from the data directory. Connect must follow before any group runs.
func New(c Config, r Record) *Site {
	s := &Site{Config: c}
	s.record.Store(&r)
	s.isLimited.Store(r.Cut != nil)
	s.drought.Store(&drought{since: time.Now()})
	return s
}

// clusterParts implements brokers.
type clusterParts struct {
	*peers.Table
	*peers.Overview
	*peers.Statuses
	*leaders.Elections
	*cluster.Roster
	*cluster.Sites
}

// Connect gives the Site its cluster and its topology. New can't take them, because creating them needs the Site.
func (s *Site) Connect(c *cluster.Cluster, m *metadata.Store) {
	s.cluster = clusterParts{c.Peers, c.Overview, c.Statuses, c.Elections, c.Roster, c.Sites}
	s.metadata = m
	s.leaderOf = func(g entry.GroupID) string {
		leader, _ := c.Gateways.Get(g).Known()
		return leader
	}
}

// store replaces the record. A failure is fatal, because the disk may have either record. REQUIRES: mu held.
func (s *Site) store(r Record) error {
	if err := r.Write(s.Data); err != nil {
		s.Life.Fail(fmt.Errorf("writing the standby's record: %w", err))
		return err
	}
	s.record.Store(&r)
	s.mu.written = time.Now()
	return nil
}

// question is a request from another broker's Site. It is the payload of a peermsg.SiteQuestion, as JSON. Exactly
// one field is set:
//   - Cut asks the topology's leader for a new cut.
//   - Reading asks a leader where its logs end.
//   - Backlog asks a leader how much its group holds.
//   - Report carries a standby's state.
//   - Yield asks a standby to agree to the sender's promotion.
//   - Halt asks a broker to propose nothing for that long, and where the logs end that it leads.
//   - Promoted tells a broker that the sender was promoted, and holds the new cluster's members.
type question struct {
	Cut      *cutRequest         `json:"cut,omitempty"`
	Reading  *reading            `json:"reading,omitempty"`
	Backlog  *backlogRequest     `json:"backlog,omitempty"`
	Report   *apitypes.Standby   `json:"report,omitempty"`
	Yield    bool                `json:"yield,omitempty"`
	Halt     *time.Duration      `json:"halt,omitempty"`
	Promoted *memberlist.Members `json:"promoted,omitempty"`
}

// answer is the reply to a question. Refusal is the text of an error. Ends answers a Reading or a Halt. Cut answers
// a request for a cut, with Members if the standby's member list is outdated.
type answer struct {
	Refusal string                           `json:"refusal,omitempty"`
	Cut     *entry.Cut                       `json:"cut,omitempty"`
	Members *memberlist.Members              `json:"members,omitempty"`
	Ends    map[entry.GroupID]entry.Position `json:"ends,omitempty"`
	Backlog backlog                          `json:"backlog,omitzero"`
}

// ask sends a question to a broker, and waits for the answer. If the broker refuses, ask returns the refusal as an
// error, together with the answer's other fields.
func (s *Site) ask(ctx context.Context, to string, q question) (a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	request, _ := json.Marshal(q) // It always encodes.
	reply, err := s.cluster.AskSite(ctx, to, request)
	if err == nil {
		err = json.Unmarshal(reply, &a)
	}
	if a.Refusal != "" {
		err = errors.New(a.Refusal)
	}
	return a, err
}

// Answer decodes a broker's question, and returns the encoded answer. It implements cluster.Config.AnswerSite.
func (s *Site) Answer(from string, request []byte) []byte {
	ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
	defer cancel()
	var q question
	var a answer
	err := json.Unmarshal(request, &q)
	switch {
	case err != nil:
	case q.Cut != nil:
		a, err = s.answerCutRequest(ctx, from, *q.Cut)
	case q.Reading != nil:
		a.Ends, err = s.readEnds(ctx, *q.Reading)
	case q.Backlog != nil:
		a.Backlog, err = s.tellBacklog(ctx, from, *q.Backlog)
	case q.Report != nil:
		s.reports.Put(from, q.Report)
	case q.Yield:
		if s.isPromoting.Load() {
			err = errPromoting
		}
	case q.Halt != nil:
		a.Ends = s.halt(ctx, *q.Halt)
	case q.Promoted != nil && q.Promoted.Takeover.Of(s.Layout.Members().Cluster) != nil:
		s.OnTakeover(q.Promoted)
	default:
		err = errors.New("this release doesn't know the question")
	}
	if err != nil {
		a.Refusal = err.Error()
	}
	reply, _ := json.Marshal(a) // It always encodes.
	return reply
}
