package rabbitconf

import (
	"cmp"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// These two limits are multiples of the memory, whose size the third key may give.
const (
	relativeWatermark = "vm_memory_high_watermark.relative"
	relativeDiskLimit = "disk_free_limit.relative"
	totalMemory       = "total_memory_available_override_value"
)

// defaultWatermark is the default of --memory-high-watermark.
const defaultWatermark = "0.4"

// deferRelative keeps a setting for addRelativeLimits.
func deferRelative(t *translator, s Setting) { base.Put(&t.relative, s.Key, s) }

// addRelativeLimits translates the limits that depend on the memory's size.
func (t *translator) addRelativeLimits() {
	given := t.givenMemory()
	watermark, hasWatermark := t.relative[relativeWatermark]
	switch {
	case hasWatermark && given > 0:
		t.setMultiple("memory-high-watermark", watermark, watermark.Value, given)
	case hasWatermark: // A share follows the memory while the broker runs.
		t.set("memory-high-watermark", watermark.Value, watermark, "")
	case given > 0 && !t.has("memory-high-watermark"):
		t.setMultiple("memory-high-watermark", t.relative[totalMemory], defaultWatermark, given)
	}
	if disk, has := t.relative[relativeDiskLimit]; has {
		t.setMultiple("disk-free-limit", disk, disk.Value, cmp.Or(given, machine.Memory()))
	}
}

// givenMemory returns the bytes that the key totalMemory gives, or 0.
func (t *translator) givenMemory() int64 {
	s, has := t.relative[totalMemory]
	if !has {
		return 0
	}
	value, problem := size(s.Value)
	if problem != "" {
		t.warn(s, problem)
		return 0
	}
	bytes, _ := bytesize.Parse(value) // The function size has checked it.
	return bytes
}

// setMultiple sets a flag to a multiple of the memory.
func (t *translator) setMultiple(flag string, from Setting, factor string, memory int64) {
	n, err := strconv.ParseFloat(factor, 64)
	bytes := n * float64(memory)
	if err != nil || memory == 0 || !(bytes >= 0 && bytes < 1<<60) {
		t.warn(from, "the value is no multiple of the memory, so the default applies")
		return
	}
	t.set(flag, strconv.FormatInt(int64(bytes), 10), from, factor+" times a memory of "+bytesize.Format(memory))
}
