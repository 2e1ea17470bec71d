package simulation

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

var damageShare = flag.Int("damage.every", 0, "play one in so many cases of damaged files; 1 plays all")

// image is the content of a disk, by path.
type image map[string][]byte

func (m image) withoutParity() image {
	disk := maps.Clone(m)
	maps.DeleteFunc(disk, func(file string, _ []byte) bool { return matches("log/index/parity-*", file) })
	return disk
}

// fileKind selects files of one kind from an image.
type fileKind struct {
	name    string
	pattern string
	pick    func(sorted []string) []string
}

func oldest(paths []string) []string { return paths[:1] }
func middle(paths []string) []string { return paths[len(paths)/2:][:1] }
func newest(paths []string) []string { return paths[len(paths)-1:] }
func every(paths []string) []string  { return paths }

// droppedSuffix ends the name of a checkpoint at index 0, which marks a dropped replica.
const droppedSuffix = "-00000000000000000000-00000000000000000000.checkpoint"

func withState(paths []string) []string {
	return slices.DeleteFunc(paths, func(file string) bool { return strings.HasSuffix(file, droppedSuffix) })
}

var fileKinds = []fileKind{
	{"newest segment", "log/wal/0*", newest},
	{"middle segment", "log/wal/0*", middle},
	{"oldest segment", "log/wal/0*", oldest},
	{"all segments", "log/wal/0*", every},
	{"side indexes", "log/index/*", every},
	{"checkpoints", "log/checkpoints/*", withState},
	{"marks of dropped copies", "log/checkpoints/*" + droppedSuffix, every},
	{"incarnation", "log/incarnation", every},
	{"synced end", "log/synced", every},
	{"stream segments", "streams/*/*/*.segment", every},
	{"stream indexes", "streams/*/*/*.index", every},
	{"stream parity", "streams/*/*/*.parity", every},
	{"founders", "members", every},
	{"members", "members.json", every},
	{"peers", "peers.json", every},
	{"promises", "given-up.json", every},
	{"replacement", "newcomer", every},
	{"time", "time", every},
	{"shadows", "shadow/*", every},
	{"local access", "local-access.json", every},
}

// kindless matches the files whose content the broker never reads.
var kindless = []string{"log/lock", "log/wal/spare-*"}

func matches(pattern, file string) bool {
	ok, _ := path.Match(path.Join("/data", pattern), file) // The patterns are valid.
	return ok
}

func (k fileKind) of(disk image) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(disk)), func(file string) bool { return !matches(k.pattern, file) })
}

// harm damages a file's content, of which the first bytes are in use. Its result is nil if the file is removed.
type harm struct {
	name string
	do   func(content []byte, used int) []byte
}

const sectorBytes = 512

func allHarms() []harm {
	harms := []harm{{"removed", func([]byte, int) []byte { return nil }}}
	for halves, place := range []string{"start", "middle", "end"} {
		at := func(used int) int { return (used - 1) * halves / 2 }
		harms = append(harms,
			harm{"flipped at the " + place, func(b []byte, used int) []byte {
				b[at(used)] ^= 1
				return b
			}},
			harm{"shortened at the " + place, func(b []byte, used int) []byte { return b[:at(used)] }},
			harm{"zeroed at the " + place, func(b []byte, used int) []byte {
				clear(b[at(used):min(at(used)+sectorBytes, len(b))])
				return b
			}},
		)
	}
	return harms
}

// damageCase damages files of b2, after all brokers were killed.
type damageCase struct {
	kind     fileKind
	harm     harm
	isBehind bool   // b3 was down while b1 and b2 confirmed the last messages
	order    string // the brokers' numbers, in the order in which they start
}

func (c damageCase) String() string {
	third := "current"
	if c.isBehind {
		third = "behind"
	}
	return fmt.Sprintf("%s, %s, b3 %s, order %s", c.kind.name, c.harm.name, third, c.order)
}

func allDamageCases() (cases []damageCase) {
	for _, kind := range fileKinds {
		for _, harm := range allHarms() {
			for _, isBehind := range []bool{true, false} {
				for _, order := range []string{"231", "321", "213", "312", "123", "132"} {
					cases = append(cases, damageCase{kind, harm, isBehind, order})
				}
			}
		}
	}
	return cases
}

// isWorst reports whether b2 and b3 would elect a leader without the last messages, if b2 took its damage
// for an unfinished write.
func (c damageCase) isWorst() bool {
	return c.kind.name == "newest segment" && c.isBehind && c.order == "231" &&
		slices.Contains([]string{"removed", "flipped at the end", "shortened at the middle"}, c.harm.name)
}

// apply returns a damaged copy of an image. The last message counts as the newest segment's end, because
// preallocated bytes follow.
func (c damageCase) apply(whole image, lastMessage string) image {
	disk := maps.Clone(whole)
	if c.isBehind && c.kind.name == "newest segment" { // The parity would hide a wrong vote.
		disk = whole.withoutParity()
	}
	for _, file := range c.kind.pick(c.kind.of(disk)) {
		used := len(disk[file])
		if at := bytes.Index(disk[file], []byte(lastMessage)); at >= 0 {
			used = at + len(lastMessage)
		}
		if used == 0 {
			continue
		}
		disk[file] = c.harm.do(slices.Clone(disk[file]), used)
		if disk[file] == nil {
			delete(disk, file)
		}
	}
	return disk
}

// checkKinds demands that the table and the image have the same kinds of files.
func checkKinds(t *testing.T, disk image) {
	patterns := slices.Clone(kindless)
	for _, kind := range fileKinds {
		patterns = append(patterns, kind.pattern)
		if found := kind.of(disk); len(found) == 0 || len(kind.pick(found)) == 0 {
			t.Fatalf("b2 has no file of the kind %q, only %s", kind.name, strings.Join(slices.Sorted(maps.Keys(disk)), " "))
		}
	}
	for file := range disk {
		if !slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, file) }) {
			t.Errorf("no case damages %s, want a row in fileKinds", file)
		}
	}
}

func TestOneDamagedDiskLosesNothing(t *testing.T) {
	crashes := map[bool]*crash{}
	for i, c := range allDamageCases() {
		if !c.isWorst() && (*damageShare == 0 || i%*damageShare != 0) {
			continue
		}
		if crashes[c.isBehind] == nil {
			crashes[c.isBehind] = recordCrash(t, c.isBehind)
			checkKinds(t, crashes[c.isBehind].disks[1])
		}
		t.Run(c.String(), func(t *testing.T) {
			after := *crashes[c.isBehind]
			waiting := after.confirmed["waiting"]
			after.disks[1] = c.apply(after.disks[1], waiting[len(waiting)-1])
			t.Log("b2 has reported:", after.restart(t, c.order, "b2"))
		})
	}
}
