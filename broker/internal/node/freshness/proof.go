package freshness

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Proof is one check of this broker's topology. Once the proof is complete, the topology has all changes that were
// answered to clients before the proof began. It is safe for concurrent use.
type Proof struct {
	admission uint64 // see Admission
	done      chan struct{}
	kept      uint64 // the admission when done was closed

	round  uint64    // the number of the round in which the Prover asks the voters for this proof
	began  time.Time // when that round began
	pauses uint32    // how many pauses this process had noticed when the proof was created
}

// Admission returns the token of the admission that this broker had when the proof began. A token is a number that
// differs for each admission.
//
// If it is not 0, the caller may route a publish at once, and must check Kept before it confirms the publish.
// If it is 0, this broker is not admitted or may have been skipped. The caller must then wait for Done before it routes.
func (p *Proof) Admission() uint64 { return p.admission }

// Done is closed once the proof is complete. It stays open if the broker stops first.
func (p *Proof) Done() <-chan struct{} { return p.done }

// Kept reports whether the proof is complete, and this broker still had the given admission at that moment.
// The argument is the Admission of this proof or of an earlier one. If Kept returns true, nobody has skipped this
// broker in between, so the routes that it computed under that admission were up to date.
func (p *Proof) Kept(admission uint64) bool { return base.IsClosed(p.done) && p.kept == admission }
