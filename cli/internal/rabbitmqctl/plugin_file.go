package rabbitmqctl

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

// writePlugins writes enabled_plugins. It writes in place, because containers often have the file as a mount.
func writePlugins(path string, names []string) error {
	atoms := make([]string, len(names))
	for i, name := range names {
		atoms[i] = name
		if !plainAtom().MatchString(name) {
			atoms[i] = "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(name) + "'"
		}
	}
	_, err := os.Stat(path)
	isNew := errors.Is(err, fs.ErrNotExist)
	if err := os.WriteFile(path, []byte("["+strings.Join(atoms, ",")+"].\n"), 0o644); err != nil {
		return err
	}
	if isNew { // The broker runs as another user, and must read the file whatever root's umask is.
		return os.Chmod(path, 0o644)
	}
	return nil
}

// inTurn makes a command wait for the other commands that change the plugins. Otherwise one would undo another's
// change, and the broker could read a half-written file and close all ports of plugins.
func inTurn(change action) action {
	return func(ctx context.Context, x *ctl, args []string) error {
		listed, _ := rabbitconf.EnabledPlugins(os.Getenv("MIRRORMQ_RABBITMQ_CONFIG")) // The command reports the error.
		if listed.Path == "" {
			return change(ctx, x, args)
		}
		// Lock the directory, because the file may be missing. If the system has no such lock, go on without it.
		dir, err := files.Open(files.OS, filepath.Dir(listed.Path))
		if err != nil {
			return change(ctx, x, args)
		}
		defer dir.Close()
		for errors.Is(dir.Lock(false), files.ErrLocked) {
			if err := base.Sleep(ctx, 20*time.Millisecond); err != nil {
				return fail(exitFailed, "Another command is still changing %s: %v", listed.Path, err)
			}
		}
		return change(ctx, x, args)
	}
}
