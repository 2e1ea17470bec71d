package simulation

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/log"
)

// One founder of a run has a bad disk, which may be damaged or lost again and again. Two bad disks could hold
// a majority of a message's copies. So could one, together with a broker that is removed.

// claimBadDisk makes the bad disk's host the victim, and calls an operator to it. It returns false if the run
// removes a broker.
func (b *blow) claimBadDisk() bool {
	h := b.hosts[b.plan.badDisk]
	b.victim = h
	if !b.membersChanged.Swap(true) {
		h.hasBadDisk.Store(true)
		b.faulting.Go(func() { b.attend(h) })
	}
	return h.hasBadDisk.Load()
}

func (b *blow) loseDisk() {
	mayLose := b.claimBadDisk()
	b.cutPower()
	if mayLose {
		b.Fault("%s has lost its disk", b.victim.Name)
		b.victim.needsDisk.Store(true)
	}
}

// damageFile kills a broker, and damages any of its files. It spares a broker that isn't up: that one may have
// lost its power, and the manual excuses damage to what it had synced last.
func (b *blow) damageFile() {
	mayDamage := b.claimBadDisk() && b.victim.serves()
	b.kill()
	if !mayDamage {
		return
	}
	harm := oneOf(b.random, allHarms()...)
	b.damage(harm.name, fileKinds, func(content []byte) []byte {
		// A segment ends with preallocated zeros.
		if used := len(bytes.TrimRight(content, "\x00")); used > 0 {
			return harm.do(content, used)
		}
		return content
	})
}

// sealedKinds are the files in which a running broker's disk flips bits. The newest segments are missing, because
// the power may fail at any time.
var sealedKinds = []fileKind{
	{"sealed segments", "log/wal/0*", func(paths []string) []string { return paths[:max(len(paths)-2, 0)] }},
	{"side indexes", "log/index/*", every},
	{"checkpoints", "log/checkpoints/*.checkpoint", every},
	{"stream files", "streams/*/*/*", every},
}

// flipBit changes a file under a broker that runs on.
func (b *blow) flipBit() {
	if !b.claimBadDisk() {
		b.kill()
		return
	}
	b.Fault("the disk of %s flips a bit", b.victim.Name)
	b.damage("flipped", sealedKinds, func(content []byte) []byte {
		if len(content) > 0 {
			content[b.random.IntN(len(content))] ^= 1 << b.random.IntN(8)
		}
		return content
	})
}

// damage harms one file of the victim, if it has any of the given kinds. Half of the draws begin with the first kind.
func (b *blow) damage(verb string, kinds []fileKind, harm func([]byte) []byte) {
	h := b.victim
	all := b.snapshot(h)
	first := oneOf(b.random, 0, b.random.IntN(len(kinds)))
	for _, kind := range slices.Concat(kinds[first:], kinds[:first]) {
		found := kind.of(all)
		if len(found) == 0 || len(kind.pick(slices.Clone(found))) == 0 {
			continue
		}
		file := oneOf(b.random, kind.pick(found)...)
		b.History.Note("%s of %s is %s", file, h.Name, verb)
		b.SpoilDisk(h.Name)
		h.isDamaged.Store(true)
		disk, _ := h.now()
		if err := disk.Damage(file, harm); err != nil {
			b.fail(err)
		}
		return
	}
}

// snapshot is atomic, because no broker runs during the clients' turn.
func (r *run) snapshot(h *host) image {
	mount := h.mount()
	defer mount.Detach()
	all := image{}
	if err := all.read(mount, "/data"); err != nil && !errors.Is(err, os.ErrNotExist) {
		r.fail(err)
	}
	return all
}

// attend is the operator of a bad disk. It replaces the broker whenever that has lost its data. After the storm it
// looks for damage that the broker has not met yet, which could otherwise end it in the phase Calm.
func (r *run) attend(h *host) {
	for r.Context().Err() == nil {
		r.wait(2 * time.Second)
		switch {
		case !h.serves():
			if r.lacksData(h) {
				r.ask("replace", stage.Object{"broker": h.Name})
			}
		case r.Phase() == stage.Stormy:
		case h.isDamaged.Load() && r.findsDamage(h):
			r.Fault("%s is killed, because its log is damaged", h.Name)
			r.Reach(damageVerified)
			h.needsDisk.Store(true)
			h.kill()
		default:
			return
		}
	}
}

// findsDamage does what `mirrormq log verify` does with a snapshot. That reads only real files.
func (r *run) findsDamage(h *host) bool {
	dir, err := os.MkdirTemp("", "mirrormq-snapshot-")
	if err != nil {
		r.fail(err)
		return false
	}
	defer os.RemoveAll(dir)
	all := r.snapshot(h)
	maps.DeleteFunc(all, func(file string, _ []byte) bool { return matches("log/wal/spare-*", file) })
	for file, content := range all {
		file = filepath.Join(dir, file)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600))
	}
	report, verifyError := log.Verify(filepath.Join(dir, "data", "log"))
	if err := errors.Join(err, verifyError); err != nil {
		r.fail(err)
	}
	r.History.Note("the verification of %s finds: %v", h.Name, report.Damaged)
	return len(report.Damaged) > 0
}
