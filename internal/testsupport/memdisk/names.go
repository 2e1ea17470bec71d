package memdisk

import (
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// maxUnsyncedNames bounds the changes of directories that can be undone. File systems commit their journal now and
// then too, and without a bound the disk would keep every removed file.
const maxUnsyncedNames = 1000

// A node is a file or a directory.
type node struct {
	mode    fs.FileMode
	content content
	entries map[string]*node // nil for a file

	opened   map[*file]bool // with the value true if the open file holds a lock
	removed  bool
	occupies int64 // bytes; a removed file keeps them while it is open
	failures int   // the syncs that have failed
}

func newFile(perm fs.FileMode) *node { return &node{mode: perm, opened: make(map[*file]bool)} }

func newDirectory(perm fs.FileMode) *node {
	return &node{mode: fs.ModeDir | perm, entries: make(map[string]*node)}
}

// walk calls visit for the node and all below it, in the order of their names.
func (n *node) walk(visit func(*node)) {
	visit(n)
	for _, name := range slices.Sorted(maps.Keys(n.entries)) {
		n.entries[name].walk(visit)
	}
}

// A place is a name in a directory.
type place struct {
	directory *node
	name      string
}

// node returns nil if the name doesn't exist.
func (p place) node() *node { return p.directory.entries[p.name] }

// A link says what a place holds. Nil stands for nothing.
type link struct {
	place
	to *node
}

func (l link) apply() {
	if l.to == nil {
		delete(l.directory.entries, l.name)
	} else {
		l.directory.entries[l.name] = l.to
	}
}

// A naming is a creation, a removal or a rename. It is atomic.
type naming struct {
	step   uint64 // the number of the disk's operation
	before []link
}

func (n naming) touches(places map[place]bool) bool {
	return slices.ContainsFunc(n.before, func(l link) bool { return places[l.place] })
}

func (n naming) mark(places map[place]bool) {
	for _, l := range n.before {
		places[l.place] = true
	}
}

// names is the tree of directories as the page cache has it, and what is needed to undo the unsynced changes.
type names struct {
	top      place    // holds the root directory, so that every node has a place
	unsynced []naming // the oldest first
}

func newNames() names {
	top := place{newDirectory(0), "/"}
	link{top, newDirectory(0o755)}.apply()
	return names{top: top}
}

// find returns the place of a path, whose directory must exist. A relative path begins at the root.
func (t *names) find(path string) (place, error) {
	path = filepath.ToSlash(filepath.Clean(path[len(filepath.VolumeName(path)):]))
	at := t.top
	for name := range strings.SplitSeq(path, "/") {
		if name == "" || name == "." {
			continue
		}
		switch directory := at.node(); {
		case directory == nil:
			return place{}, syscall.ENOENT
		case !directory.mode.IsDir():
			return place{}, syscall.ENOTDIR
		default:
			at = place{directory, name}
		}
	}
	return at, nil
}

// existing is like find, but the path itself must exist too.
func (t *names) existing(path string) (place, error) {
	at, err := t.find(path)
	if err == nil && at.node() == nil {
		err = syscall.ENOENT
	}
	return at, err
}

// change sets the links in one atomic step.
func (t *names) change(step uint64, links ...link) {
	n := naming{step: step}
	for _, l := range links {
		n.before = append(n.before, link{l.place, l.node()})
		l.apply()
	}
	if len(t.unsynced) == maxUnsyncedNames {
		t.unsynced = slices.Delete(t.unsynced, 0, 1)
	}
	t.unsynced = append(t.unsynced, n)
}

// sync makes a directory's changes up to a step durable. A rename between two directories takes along the earlier
// changes of its other name.
func (t *names) sync(directory *node, step uint64) {
	durable := make(map[place]bool)
	var left []naming
	for _, n := range slices.Backward(t.unsynced) {
		inDirectory := slices.ContainsFunc(n.before, func(l link) bool { return l.directory == directory })
		if (inDirectory && n.step <= step) || n.touches(durable) {
			n.mark(durable)
		} else {
			left = append(left, n)
		}
	}
	slices.Reverse(left)
	t.unsynced = left
}

// tear undoes some of the unsynced changes, and returns how many. Only the changes of one name keep their order.
// Without that order, a file that was renamed could vanish under both names.
func (t *names) tear(loses func() bool) int {
	stale := make(map[place]bool)
	var lost []naming
	for _, n := range t.unsynced {
		if n.touches(stale) || loses() {
			n.mark(stale)
			lost = append(lost, n)
		}
	}
	for _, n := range slices.Backward(lost) {
		for _, l := range n.before {
			l.apply()
		}
	}
	t.unsynced = nil
	return len(lost)
}
