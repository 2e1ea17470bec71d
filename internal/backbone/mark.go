package backbone

import (
	"encoding/json"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"
)

// Marks. Clusters whose founders have the same names share their subjects on external NATS, and may have the same
// secret too, or none. So each hello says in a NATS header which cluster its sender belongs to. Release 0.7.0 neither
// sends nor reads that header.
//
// Brokers that know each other as kin send their lanes and datagrams on subjects of their own cluster. So a namesake
// in another cluster doesn't even get their messages.

// markHeader names the NATS header with a Mark, as JSON.
const markHeader = "Mirrormq-Cluster"

// Mark says which cluster a broker belongs to. The zero Mark says nothing.
type Mark struct {
	// Cluster is the cluster's random id. It is 0 while the broker is empty.
	Cluster uint64 `json:"cluster,omitempty"`
	// Founders holds a hash of each founder's name and address. An empty broker knows no more of its cluster.
	Founders []uint32 `json:"founders,omitempty"`
}

// AddFounder adds a founder's hash.
func (m *Mark) AddFounder(name, address string) {
	h := fnv.New32a()
	h.Write([]byte(name + "=" + address))
	m.Founders = append(m.Founders, h.Sum32())
}

// IsZero reports whether the mark says nothing.
func (m Mark) IsZero() bool { return m.Cluster == 0 && len(m.Founders) == 0 }

// MayMatch reports whether two brokers may belong to the same cluster. If one of them is empty, a single founder with
// the same address is enough, because the other founders may have moved.
func (m Mark) MayMatch(other Mark) bool {
	switch {
	case m.IsZero() || other.IsZero():
		return true
	case m.Cluster != 0 && other.Cluster != 0:
		return m.Cluster == other.Cluster
	}
	return slices.ContainsFunc(m.Founders, func(founder uint32) bool { return slices.Contains(other.Founders, founder) })
}

// ownMark is this broker's mark, with what follows from it. It is immutable.
type ownMark struct {
	Mark
	header   string
	subjects *subjects // those of this cluster alone, or nil while it has no id
}

func (b *Backbone) newOwnMark(m Mark) *ownMark {
	header, _ := json.Marshal(m) // It always encodes.
	own := &ownMark{Mark: m, header: string(header)}
	if m.Cluster != 0 {
		own.subjects = newSubjects(b.config.Cluster+".of-"+strconv.FormatUint(m.Cluster, 16), b.config.Founders, b.self, b.epoch)
	}
	return own
}

// kinship says whether the sender of a hello belongs to this broker's cluster.
type kinship uint8

const (
	noKin       kinship = iota
	possibleKin         // one of the two is empty, or the sender is too old for a mark
	kin                 // the two have the same cluster id
)

func (b *Backbone) kinshipOf(nc *nats.Conn, hello *nats.Msg) kinship {
	own, header := b.uplink.mark.Load(), hello.Header.Get(markHeader)
	var other Mark
	switch {
	case header == "" && (!nc.HeadersSupported() || b.config.Exceptions.AdmitsUnmarked()):
		return possibleKin
	case header == own.header: // This usual case needs no parsing.
		other = own.Mark
	case json.Unmarshal([]byte(header), &other) != nil || !own.MayMatch(other):
		return noKin
	}
	if own.Cluster != 0 && own.Cluster == other.Cluster {
		return kin
	}
	return possibleKin
}

// updateMark follows the changes of this broker's mark. Once the cluster has an id, it subscribes to the cluster's own
// subjects before a hello invites the peers to use them.
func (u *uplink) updateMark() {
	old, m := u.mark.Load(), u.b.config.Exceptions.Mark()
	if old.Cluster == m.Cluster && slices.Equal(old.Founders, m.Founders) {
		return
	}
	next := u.b.newOwnMark(m)
	for _, r := range u.remotes {
		if link := r.link.Load(); link != nil && old.Cluster != m.Cluster {
			_ = r.subscribeToFrames(link.Conn, next.subjects) // It fails only if the link has closed, and the next one subscribes.
		}
	}
	u.mark.Store(next)
}
