package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/log"
)

// Until the format level rises, release 0.7.0 may run on the directory again. It doesn't know timeFile and stageFile, so
// they become outdated. Two files tell the next start of this release what has happened:
//
//	rollbackFile   log.WitnessPath
//	absent         -                 no rollback was possible
//	exists         exists            this release was the last to run
//	exists         absent            release 0.7.0 has run since
const rollbackFile = "may-roll-back"

// Rollback watches a data directory for runs of the former release.
type Rollback struct {
	Data Directory
	Log  string // the log's directory
}

// ForgetOutdated removes the files that the former release has left outdated. It reports whether that release was the
// last to run. REQUIRES: the log is open, and this process has neither read nor written those files.
func (r Rollback) ForgetOutdated() (hasRun bool, err error) {
	d := r.Data
	if r.lacks(d.pathOf(rollbackFile)) {
		return !IsNew(d) && r.lacks(d.pathOf(timeFile)), nil
	}
	if !r.lacks(log.WitnessPath(r.Log)) {
		return false, nil
	}
	// The former release talks plain text, and so may its peers. It can't have run once plain text has ended.
	if stage, _ := ReadStage(d); stage == backbone.PlainNever {
		err = r.remove(d.pathOf(stageFile))
	}
	return true, errors.Join(err, r.remove(d.pathOf(timeFile)))
}

// Watch lets the next ForgetOutdated notice a run of the former release.
func (r Rollback) Watch() error {
	const why = "MirrorMQ tells by this file whether release 0.7.0 has run here again.\n"
	for _, path := range []string{log.WitnessPath(r.Log), r.Data.pathOf(rollbackFile)} {
		if !r.lacks(path) {
			continue
		}
		if err := files.WriteAtomically(r.Data.Files, path, []byte(why)); err != nil {
			return err
		}
	}
	return nil
}

// End undoes Watch, once the former release can't run any more.
func (r Rollback) End() error {
	if err := r.remove(r.Data.pathOf(rollbackFile)); err != nil {
		return err
	}
	return r.remove(log.WitnessPath(r.Log))
}

func (r Rollback) lacks(path string) bool {
	_, err := r.Data.Files.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// remove durably removes a file, if it exists.
func (r Rollback) remove(path string) error {
	if r.lacks(path) {
		return nil
	}
	if err := r.Data.Files.Remove(path); err != nil {
		return err
	}
	return r.Data.Files.SyncDirectory(filepath.Dir(path))
}
