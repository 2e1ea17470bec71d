package membership

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// exceptions implements backbone.Exceptions. Releases up to 0.6.0 ignored the cluster secret on external NATS, so the
// members of an older cluster may have different secrets. An upgrade must not split them:
//
//	the other broker                                     is admitted
//	proves the secret                                    always
//	sends no proof                                       until the format level shows that all members send one
//	has another secret, and a member's data directory    until that member has proved the secret once
//
// The last row ends because a copy of that directory may start in another cluster.
type exceptions struct {
	data      datadir.Directory
	logger    *slog.Logger
	hasSecret bool
	listed    backbone.Mark // the mark while there is no member
	member    func() *Member

	mu     sync.Mutex
	proved []string
}

// NewExceptions returns the exceptions for a broker with the settings c, which name external NATS servers. The callback
// returns nil while an empty broker has not opened its groups.
func NewExceptions(data datadir.Directory, c backbone.Config, member func() *Member) backbone.Exceptions {
	proved, err := datadir.ReadProved(data)
	if err != nil { // The members' next hellos write the file again.
		c.Logger.Warn("can't read which members have proved the cluster secret", "err", err)
	}
	return &exceptions{data: data, logger: c.Logger, hasSecret: c.Secret != "", listed: markOfList(c), member: member, proved: proved}
}

func (e *exceptions) Mark() backbone.Mark {
	if m := e.member(); m != nil {
		return m.mark()
	}
	return e.listed
}

// markLevel is the format level from which every member sends a backbone.Mark.
const markLevel = 8

func (e *exceptions) AdmitsUnmarked() bool {
	m := e.member()
	return m == nil || m.Metadata.FormatLevel() < markLevel
}

func (e *exceptions) AdmitsOldReleases() bool {
	e.mu.Lock()
	hasReachedLevel := len(e.proved) > 0 // After a start, the topology may not show the level yet.
	e.mu.Unlock()
	m := e.member()
	return !hasReachedLevel && (m == nil || m.Metadata.FormatLevel() < topology.ProvedSecretLevel)
}

func (e *exceptions) hasProved(peer string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Contains(e.proved, peer)
}

func (e *exceptions) IsExempt(peer string, incarnation uint64) bool {
	if e.hasProved(peer) {
		return false
	}
	m := e.member()
	known := cmp.Or(m.Layout.JoinedIncarnation(peer), m.Cluster.Peers.KnownIncarnations()[peer])
	return known != 0 && known == incarnation
}

// NoteProof records nothing for a cluster without a secret, so that its brokers can get one in a rolling restart. Nor
// does it record anything while a broker could still go back to a release that ignores the secret.
func (e *exceptions) NoteProof(peer string) {
	if !e.hasSecret || e.hasProved(peer) || e.AdmitsOldReleases() {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.proved = append(e.proved, peer)
	if err := datadir.WriteProved(e.data, e.proved); err != nil {
		e.logger.Error("can't save which members have proved the cluster secret", "err", err)
	}
}

// JudgeRequest lets a member learn that its cluster has gone on without it, whatever its secret. The cluster's id
// shows that the sender is no stranger.
func (e *exceptions) JudgeRequest(request []byte) backbone.Verdict {
	var r joinRequest
	m := e.member()
	if m == nil || json.Unmarshal(request, &r) != nil {
		return backbone.Decline
	}
	members := m.Layout.Members()
	switch {
	case r.Member == 0 && m.isAddressedBy(r):
		return backbone.Refuse
	case r.Member != 0 && r.Cluster != 0 && (r.Cluster == members.Cluster || members.Takeover.Of(r.Cluster) != nil):
		return backbone.Serve
	}
	return backbone.Decline
}
