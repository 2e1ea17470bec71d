package damage

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	noteSuffix = ".json"
	listSuffix = ".csv"
	// maxListed bounds the notes that List reads.
	maxListed = 100
)

// Notes names the lost messages. A file of damaged bytes has a note for each group that it has hit: FILE.GROUP.json, a list
// of apitypes.SetAside. So a loss is shown, also after a restart, until an operator deletes the file or the note.
// FILE.GROUP.csv has a row for each counted message, for the operator. Notes is safe for concurrent use.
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
		losses = append(losses, apitypes.SetAside{Vhost: h.Vhost, Queue: h.Name, Messages: h.Count, File: kept})
	}
	return losses
}

// columns heads the list of lost messages. "number" counts the messages of the queue, and "start" the bytes of the kept
// file. A cell is empty if its value is unknown.
var columns = []string{"vhost", "queue", "number", "start", "size", "exchange", "routing_key", "message_id"}

// rowsOf describes each lost message. The callback is log.Remains.Find.
func rowsOf(holders []queue.Holder, find func(entry.Ref) (start int, sound []byte)) (rows [][]string) {
	cell := func(n uint64) string {
		if n == 0 {
			return ""
		}
		return strconv.FormatUint(n, 10)
	}
	for _, h := range holders {
		for _, m := range h.Messages {
			start, sound := find(m.Ref)
			content, _ := entry.ParseContent(sound) // It is empty unless all bytes before the body are sound.
			id, _ := amqp.RawProperties(content.Properties).MessageID()
			rows = append(rows, []string{
				h.Vhost, h.Name, cell(uint64(m.ID)), cell(uint64(start)), cell(uint64(m.Ref.Size)),
				string(content.Exchange), string(content.RoutingKey), string(id),
			})
		}
		for range h.Count - uint64(len(h.Messages)) {
			rows = append(rows, append([]string{h.Vhost, h.Name}, make([]string, len(columns)-2)...))
		}
	}
	return rows
}

// write logs losses, and stores them as the note for a file. It keeps an earlier note, which an interrupted attempt has
// written before any message was removed.
func (n *Notes) write(kept string, g entry.GroupID, losses []apitypes.SetAside, rows ...[]string) error {
	path := fmt.Sprintf("%s.%d", kept, g)
	if len(n.read(path+noteSuffix)) > 0 {
		return nil
	}
	for _, one := range losses {
		what := "damaged messages are set aside: no replica has a good copy"
		if one.Definitions != "" {
			what = "the broker goes on behind damage to its definitions"
		}
		n.logger.Error(what, "loss", one.String())
	}
	if len(rows) > 0 {
		var list bytes.Buffer
		_ = csv.NewWriter(&list).WriteAll(append([][]string{columns}, rows...)) // A buffer takes all.
		if err := n.store(path+listSuffix, list.Bytes()); err != nil {
			return err
		}
	}
	text, err := json.MarshalIndent(losses, "", "  ")
	if err != nil {
		return err
	}
	return n.store(path+noteSuffix, text)
}

func (n *Notes) store(path string, text []byte) error {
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

// keptFor returns the file of damaged bytes to which a note or a list belongs.
func (n *Notes) keptFor(path string) string {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	return filepath.Join(n.dir, name)
}

// read returns nothing if the note is absent or incomplete.
func (n *Notes) read(path string) (losses []apitypes.SetAside) {
	text, err := files.ReadFile(n.files, path)
	if err != nil || json.Unmarshal(text, &losses) != nil {
		return nil
	}
	for i := range losses {
		losses[i].File = n.keptFor(path) // The data directory may have moved.
	}
	return losses
}

// List returns the first losses whose bytes are still kept. It removes the notes and the lists of the others. Each count
// is a lower bound if the list is cut short, or has messages that can't be counted.
func (n *Notes) List() (losses []apitypes.SetAside) {
	if !n.any.Load() {
		return nil
	}
	names, _ := n.files.ReadDir(n.dir) // An operator may have deleted the directory.
	for _, name := range names {
		path, suffix := filepath.Join(n.dir, name.Name()), filepath.Ext(name.Name())
		if (suffix != noteSuffix && suffix != listSuffix) || len(losses) >= maxListed {
			continue
		}
		if _, err := n.files.Stat(n.keptFor(path)); errors.Is(err, fs.ErrNotExist) {
			_ = n.files.Remove(path) // The next call tries again.
		} else if suffix == noteSuffix {
			losses = append(losses, n.read(path)...)
		}
	}
	if len(losses) >= maxListed || slices.ContainsFunc(losses, apitypes.SetAside.IsUncounted) {
		for i := range losses {
			losses[i].AtLeast = losses[i].Messages > 0
		}
	}
	return losses
}
