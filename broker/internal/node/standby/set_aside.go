package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
)

// SetAside moves a standby's data into a subdirectory after another standby was promoted. This broker can then join
// the promoted broker as a new, empty member.
//
// The old logs can't be continued, because this standby's cut may be newer than the promoted broker's cut. SetAside
// doesn't delete them, because for a while the promoted broker has the only other replica.
//
// An interrupted call must be repeated. REQUIRES: r.Rejoin is set.
func SetAside(data datadir.Directory, r Record, logger *slog.Logger) error {
	if r.Rejoin.IsSetAside {
		return nil
	}
	aside := asideOf(data, r)
	// Move the files that make this broker a member of its former cluster, the log, and the streams' directory.
	for _, name := range append(datadir.MemberFiles(), "log", streamfiles.MarksName, filepath.Base(streamfiles.Root(data.Path))) {
		if err := moveTree(data.Files, data.Path, aside, name); err != nil {
			return err
		}
	}
	if err := data.Files.SyncDirectory(data.Path); err != nil {
		return err
	}
	logger.Warn("this broker has set its standby's data aside: they may have more than the promoted standby had, so run mirrormq salvage before you delete them", "directory", aside)
	r.Rejoin.IsSetAside = true
	return r.Write(data)
}

func asideOf(data datadir.Directory, r Record) string {
	return filepath.Join(data.Path, "before-"+r.Takeover.At.Format("20060102T150405Z"))
}

// AwaitRoom waits until this broker can join the promoted one without harm. As a voter, it would block all publishers
// with a disk alarm. So it needs room for a new replica of the size of its former data, and as much again for that
// replica's growth. The callback "room" returns the bytes that are left until the alarm, and "waits" gets the reason
// of a wait. REQUIRES: SetAside has succeeded.
func AwaitRoom(ctx context.Context, data datadir.Directory, r Record, room func() int64, waits func(reason string)) error {
	aside := asideOf(data, r)
	for isFirst := true; room() < 2*sizeOfTree(data.Files, aside); isFirst = false {
		if isFirst {
			waits(fmt.Sprintf("this broker joins the promoted %s once its disk has room for a new replica: run mirrormq salvage --data %s, and delete that directory",
				r.Takeover.Broker, aside))
		}
		if err := base.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// sizeOfTree returns the size of a file, or of all files below a directory. It skips what it can't read.
func sizeOfTree(system files.System, path string) (bytes int64) {
	info, err := system.Stat(path)
	if err != nil {
		return 0
	}
	if !info.IsDir() {
		return info.Size()
	}
	children, _ := system.ReadDir(path) // An operator may be deleting it.
	for _, child := range children {
		bytes += sizeOfTree(system, filepath.Join(path, child.Name()))
	}
	return bytes
}

// moveTree moves a file, or a directory with all below it, if it exists. files.System renames only files.
// A volume that is mounted or linked at a directory stays there, for the broker's new data.
func moveTree(system files.System, from, to, name string) error {
	source, target := filepath.Join(from, name), filepath.Join(to, name)
	info, err := system.Stat(source)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, system.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	if !info.IsDir() {
		return moveFile(system, source, target)
	}
	// The new directory must be durable before any file relies on it.
	if err := errors.Join(system.MkdirAll(target, 0o700), system.SyncDirectory(to), system.SyncDirectory(filepath.Dir(to))); err != nil {
		return err
	}
	children, err := system.ReadDir(source)
	for _, child := range children {
		if child.Name() != files.LostAndFound {
			err = errors.Join(err, moveTree(system, source, target, child.Name()))
		}
	}
	if err := errors.Join(err, system.SyncDirectory(target), system.SyncDirectory(source)); err != nil {
		return err
	}
	return files.RemoveUnlessVolume(system, source)
}

// moveFile renames a file, or copies it if it lies in another file system.
func moveFile(system files.System, source, target string) error {
	if err := system.Rename(source, target); !files.IsOtherVolume(err) {
		return err
	}
	if err := copyFile(system, source, target); err != nil {
		return fmt.Errorf("copying %s out of its volume: %w", source, err)
	}
	return system.Remove(source)
}

// copyFile makes a durable copy, and replaces any that an interrupted call has left.
func copyFile(system files.System, source, target string) error {
	in, err := files.Open(system, source)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := files.Create(system, target, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close(), system.SyncDirectory(filepath.Dir(target)))
}
