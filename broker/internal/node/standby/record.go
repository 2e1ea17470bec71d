package standby

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/log"
)

const recordFile = "record"

// Record is what a broker remembers of its role among two sites. It is zero for most brokers.
type Record struct {
	// Cut is the newest cut that the standby's disk has in full. A promotion would count the removals up to it.
	Cut *entry.Cut `json:"cut,omitempty"`
	// Saved lists the groups whose state at the cut is saved in a file. A standby saves that state before a leader's
	// checkpoint takes the group beyond the cut. Invariant: no other group has applied entries beyond the cut.
	Saved []entry.GroupID `json:"saved,omitempty"`
	// Promoted holds the members of the cluster that this standby begins at its next start.
	Promoted *memberlist.Members `json:"promoted,omitempty"`
	// Staged is set once a promotion has written each group's new checkpoint to a file. It holds their positions.
	Staged []entry.Position `json:"staged,omitempty"`
	// Takeover is set if another broker was promoted.
	Takeover *entry.Takeover `json:"takeover,omitempty"`
	// Rejoin is set together with Takeover if this broker was a standby at the time of that promotion.
	Rejoin *Rejoin `json:"rejoin,omitempty"`
}

// Rejoin says how a standby joins the cluster that another standby has begun.
type Rejoin struct {
	// At holds that cluster's backbone addresses, and Backbone this broker's.
	At       []string `json:"at"`
	Backbone string   `json:"backbone"`
	// IsSetAside is true once SetAside has moved this broker's former data into a subdirectory.
	IsSetAside bool `json:"set_aside"`
}

func pathOf(data datadir.Directory, name string) string {
	return filepath.Join(data.Path, "standby", name)
}

func stateFile(g entry.GroupID) string { return fmt.Sprintf("%d.state", g) }

func stagedFile(g entry.GroupID) string { return fmt.Sprintf("%d.staged", g) }

// ReadRecord returns the record in a data directory, which need not exist.
func ReadRecord(data datadir.Directory) (r Record, err error) {
	err = readFile(data, recordFile, func(in io.Reader) error { return json.NewDecoder(in).Decode(&r) })
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return Record{}, nil
	}
	return r, err
}

// Write stores the record durably. If the record lists no saved or staged state, Write removes the files of all states.
func (r Record) Write(data datadir.Directory) error {
	if err := writeFile(data, recordFile, func(out io.Writer) error { return json.NewEncoder(out).Encode(r) }); err != nil {
		return err
	}
	if len(r.Saved)+len(r.Staged) > 0 {
		return nil
	}
	all, err := data.Files.ReadDir(pathOf(data, ""))
	for _, file := range all {
		if file.Name() != recordFile {
			err = errors.Join(err, data.Files.Remove(pathOf(data, file.Name())))
		}
	}
	return err
}

// ReadSaved decodes a group's saved state.
func ReadSaved[T any](data datadir.Directory, g entry.GroupID, decode func(io.Reader) (T, error)) (state T, err error) {
	err = readFile(data, stateFile(g), func(in io.Reader) (err error) {
		// The file holds a checkpoint. Skip its head, which precedes the state.
		if _, in, err = raftgroup.ReadHead(in); err == nil {
			state, err = decode(in)
		}
		return err
	})
	return state, err
}

// Stage writes a group's checkpoint for the new cluster to a file.
func Stage(data datadir.Directory, g entry.GroupID, checkpoint func(io.Writer) error) error {
	return writeFile(data, stagedFile(g), checkpoint)
}

// CopyStaged writes the checkpoint that Stage has stored.
func CopyStaged(data datadir.Directory, g entry.GroupID, to io.Writer) error {
	return readFile(data, stagedFile(g), func(in io.Reader) error {
		_, err := io.Copy(to, in)
		return err
	})
}

func readFile(data datadir.Directory, name string, decode func(io.Reader) error) error {
	file, err := files.Open(data.Files, pathOf(data, name))
	if err != nil {
		return err
	}
	defer file.Close()
	in, err := gzip.NewReader(file)
	if err == nil {
		err = decode(in)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, in) // The checksum comes last.
	}
	if err != nil && !errors.Is(err, syscall.ENOSPC) { // A full disk fails the writer of CopyStaged.
		return &log.DamagedError{File: file.Name(), Reason: err.Error()}
	}
	return err
}

// writeFile replaces a file durably and atomically.
func writeFile(data datadir.Directory, name string, encode func(io.Writer) error) error {
	directory := pathOf(data, "")
	if err := errors.Join(data.Files.MkdirAll(directory, 0o700), data.Files.SyncDirectory(data.Path)); err != nil {
		return err
	}
	file, err := files.Create(data.Files, pathOf(data, "next.tmp"), 0o600)
	if err != nil {
		return err
	}
	out, _ := gzip.NewWriterLevel(file, gzip.NoCompression) // The level is valid.
	if err := errors.Join(encode(out), out.Close(), file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := data.Files.Rename(file.Name(), pathOf(data, name)); err != nil {
		return err
	}
	return data.Files.SyncDirectory(directory)
}
