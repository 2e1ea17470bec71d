package damage

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// ConsentFile is the file in the data directory with which an operator gives up the absent streams, for one start.
const ConsentFile = "accept-lost-streams"

// ErrStreamsMissing says that a volume of the streams is missing, or that a group's only replica has no file of a stream.
var ErrStreamsMissing = errors.New("a stream's files are missing")

// CheckVolumes returns ErrStreamsMissing if a group's folder is not the one that its streams were written to, unless the
// ConsentFile exists. The log or a mirror could often supply the messages again. But those files would lie below the mount
// point, and vanish when the volume returns.
func CheckVolumes(system files.System, data string) error {
	unmarked, err := streamfiles.FindUnmarked(system, data)
	if err != nil || len(unmarked) == 0 || hasConsent(system, data, ConsentFile) {
		return err
	}
	return fmt.Errorf("%w from %s", ErrStreamsMissing, streamfiles.Directory(data, unmarked[0].Group))
}

// AdoptVolumes is like CheckVolumes. With the ConsentFile, it also forgets the former folders.
func AdoptVolumes(system files.System, data string, logger *slog.Logger) error {
	if err := CheckVolumes(system, data); err != nil {
		return err
	}
	unmarked, err := streamfiles.FindUnmarked(system, data)
	if err != nil {
		return err
	}
	for _, config := range unmarked {
		logger.Warn("a group's streams go on without their former folder", "dir", streamfiles.Directory(data, config.Group))
		if err := streamfiles.ForgetMark(config); err != nil {
			return err
		}
	}
	return nil
}

func hasConsent(system files.System, data, file string) bool {
	_, err := system.Stat(filepath.Join(data, file))
	return err == nil
}

// CheckStreams returns ErrStreamsMissing if a stream of the group's checkpoint has lost all its files, unless the
// ConsentFile exists. The files may be on a volume that is not mounted. Readers would then skip sound messages, and new
// ones would vanish below the mount point. Call it for a group's only replica, before the files are opened.
func CheckStreams(l *log.Log, config streamfiles.Config, streams streamfiles.Streams) error {
	absent, err := streamfiles.FindAbsent(config, streams)
	if err != nil || len(absent) == 0 {
		return err
	}
	_, last, _ := l.Bounds(config.Group)
	state, err := replay(l, config.Group, last.Index, func(*queue.Effects) error { return nil })
	if err != nil {
		return err
	}
	kept := state.Streams().Segments()
	// The files are rightly gone if an entry after the checkpoint has removed their segments.
	absent = slices.DeleteFunc(absent, func(s streamfiles.AbsentStream) bool {
		now := kept[s.Queue]
		return now == nil || len(now.Segments) == 0 || now.Segments[0].First > s.Newest
	})
	for _, s := range absent {
		if !hasConsent(config.Files, config.Data, ConsentFile) {
			return fmt.Errorf("%w from %s", ErrStreamsMissing, s.Directory)
		}
		config.Logger.Warn("a stream goes on without its lost files", "dir", s.Directory)
		if err := streamfiles.MarkLost(config, s); err != nil {
			return err
		}
	}
	return nil
}

// EndConsent removes the ConsentFile and the DefinitionsConsentFile. Call it after all groups are open.
func EndConsent(system files.System, data string) error {
	for _, file := range []string{ConsentFile, DefinitionsConsentFile} {
		if err := system.Remove(filepath.Join(data, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// ReplayStreams returns a group's streamfiles.Config.Replay.
func ReplayStreams(l *log.Log, g entry.GroupID) func(upto uint64, each func(chunks.Change) error) error {
	return func(upto uint64, each func(chunks.Change) error) error {
		_, err := replay(l, g, upto, func(fx *queue.Effects) (err error) {
			for i := 0; i < len(fx.Streams) && err == nil; i++ {
				err = each(fx.Streams[i])
			}
			return err
		})
		return err
	}
}
