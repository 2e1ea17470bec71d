package damage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	noteSuffix = ".json"
	// maxListed bounds the notes that List reads.
	maxListed = 100
)

// Notes names the lost messages. A file of damaged bytes has a note for each group that it has hit: FILE.GROUP.json, a list
// of apitypes.SetAside. So a loss is shown, also after a restart, until an operator deletes the file or the note. It is
// safe for concurrent use.
type Notes struct {
	files  files.System
	dir    string
	logger *slog.Logger
	any    atomic.Bool // spares a broker without damage all reads of the disk
}

// OpenNotes returns the notes in a log's directory of damaged bytes.
func OpenNotes(system files.System, dir string, logger *slog.Logger) *Notes {
	n := &Notes{files: system, dir: dir, logger: logger}
	_, err := system.Stat(dir)
	n.any.Store(!errors.Is(err, fs.ErrNotExist))
	return n
}

// lossesOf describes the messages whose bytes are in the file "kept".
func lossesOf(holders []queue.Holder, kept string) (losses []apitypes.SetAside) {
	for _, h := range holders {
		losses = append(losses, apitypes.SetAside{Vhost: h.Vhost, Queue: h.Name, Messages: entry.Count(h.IDs), File: kept})
	}
	return losses
}

// write logs losses, and stores them as the note for a file. It keeps an earlier note, which an interrupted attempt has
// written before any message was removed.
func (n *Notes) write(kept string, g entry.GroupID, losses []apitypes.SetAside) error {
	path := fmt.Sprintf("%s.%d%s", kept, g, noteSuffix)
	if len(n.read(path)) > 0 {
		return nil
	}
	for _, one := range losses {
		what := "damaged messages are set aside: no replica has a good copy"
		if one.Definitions != "" {
			what = "the broker goes on behind damage to its definitions"
		}
		n.logger.Error(what, "loss", one.String())
	}
	text, err := json.MarshalIndent(losses, "", "  ")
	if err != nil {
		return err
	}
	f, err := files.Create(n.files, path, 0o600)
	if err != nil {
		return err
	}
	n.any.Store(true)
	if _, err = f.Write(text); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close(), n.files.SyncDirectory(n.dir))
}

// read returns nothing if the note is absent or incomplete, or its file is gone.
func (n *Notes) read(path string) (losses []apitypes.SetAside) {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	kept := filepath.Join(n.dir, name)
	if _, err := n.files.Stat(kept); err != nil {
		return nil
	}
	text, err := files.ReadFile(n.files, path)
	if err != nil || json.Unmarshal(text, &losses) != nil {
		return nil
	}
	for i := range losses {
		losses[i].File = kept // The data directory may have moved.
	}
	return losses
}

// List returns the first losses whose bytes are still kept.
func (n *Notes) List() (losses []apitypes.SetAside) {
	if !n.any.Load() {
		return nil
	}
	names, _ := n.files.ReadDir(n.dir) // An operator may have deleted the directory.
	for _, name := range names {
		if strings.HasSuffix(name.Name(), noteSuffix) && len(losses) < maxListed {
			losses = append(losses, n.read(filepath.Join(n.dir, name.Name()))...)
		}
	}
	return losses
}
