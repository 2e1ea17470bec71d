package freshness

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Proof shows that the topology has all changes that were answered before the proof began. Safe for concurrent use.
type Proof struct {
	admission uint64
	done      chan struct{}
	kept      uint64 // the admission when done was closed

	round  uint64
	began  time.Time
	pauses uint32 // Config.Pauses when it began
}

// Admission returns this broker's admission when the proof began. A route that is computed afterwards may be used at
// once. The result is 0 if there is no admission, or a reason to doubt it. Then wait for Done first.
func (p *Proof) Admission() uint64 { return p.admission }

// Done is closed once the proof is complete. It stays open if the broker stops first.
func (p *Proof) Done() <-chan struct{} { return p.done }

// Kept reports whether the proof is complete, and the admission of this or an earlier proof has lasted until then.
// All routes since that proof's beginning were then up to date.
func (p *Proof) Kept(admission uint64) bool { return base.IsClosed(p.done) && p.kept == admission }
