package pumps

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// refusalBackoff bounds the pump's pause while refusals repeat.
var refusalBackoff = base.Backoff{Min: 10 * time.Millisecond, Max: 2 * time.Second}

// For singleFileTime after a refusal, the pump has only one message in flight. Otherwise a later
// message could overtake a refused one whenever a full queue gains a little room.
const singleFileTime = 5 * time.Second

// window limits the messages in flight. Its size starts at 1, and grows with each confirm. The slow start
// helps if one message makes the destination close the channel: the next attempts then don't pass the
// preceding messages again and again.
type window struct {
	size            int
	singleFileUntil time.Time     // the size stays 1 until then
	pause           time.Duration // 0 unless the last answer was a refusal
}

func (w *window) isPausing() bool { return w.pause > 0 }

// grow counts n confirms.
func (w *window) grow(n, most int, now time.Time) {
	w.pause = 0
	if now.After(w.singleFileUntil) {
		w.size = min(w.size+n, most)
	}
}

// backOff counts a refusal, and returns the pause before the next publish.
func (w *window) backOff(now time.Time) time.Duration {
	w.beginSingleFile(now)
	w.pause = refusalBackoff.After(w.pause)
	return w.pause
}

func (w *window) beginSingleFile(now time.Time) {
	w.size = 1
	w.singleFileUntil = now.Add(singleFileTime)
}

func (w *window) endSingleFile() { w.singleFileUntil = time.Time{} }
