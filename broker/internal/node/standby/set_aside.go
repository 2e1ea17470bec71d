package standby

import (
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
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
	aside := filepath.Join(data.Path, "before-"+r.Takeover.At.Format("20060102T150405Z"))
	// Move the files that make this broker a member of its former cluster, the log, and the streams' directory.
	for _, name := range append(datadir.MemberFiles(), "log", filepath.Base(streamfiles.Root(data.Path))) {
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

// moveTree moves a file, or a directory with all below it, if it exists. files.System renames only files.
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
		return system.Rename(source, target)
	}
	children, err := system.ReadDir(source)
	err = errors.Join(err, system.MkdirAll(target, 0o700))
	for _, child := range children {
		err = errors.Join(err, moveTree(system, source, target, child.Name()))
	}
	if err := errors.Join(err, system.SyncDirectory(target), system.SyncDirectory(source)); err != nil {
		return err
	}
	return system.Remove(source)
}
