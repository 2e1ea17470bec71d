package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// MakePrivate takes all rights on the directory and its content from the group and from other users. It costs one
// stat for each file. It does nothing on Windows, or in a simulated file system.
//
// It returns an error only if messages may stay readable. So it accepts a volume that belongs to another user, as with
// Kubernetes' fsGroup, if the broker's own directories in it are private.
//
// A directory that holds those of other programs, such as /tmp or a home, keeps its mode, and so do their files.
func (d Directory) MakePrivate() error {
	if d.Files != files.OS || runtime.GOOS == "windows" {
		return nil
	}
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if isOwnDirectory(e.Name()) {
			errs = append(errs, closeTree(d.pathOf(e.Name())))
		}
	}
	for _, folder := range d.Folders()[1:] { // closeTree follows no link below its directory.
		if info, err := os.Lstat(folder); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			errs = append(errs, closeTree(folder))
		}
	}
	if d.isShared(entries) {
		return errors.Join(errs...)
	}
	for _, e := range entries {
		if e.Type().IsRegular() {
			_ = closeToOthers(d.pathOf(e.Name())) // The broker has made its own files private, and others hold no message.
		}
	}
	if closeToOthers(d.Path) == nil {
		return nil // Nobody else gets past it.
	}
	return errors.Join(errs...)
}

// isOwnDirectory reports whether a broker creates a subdirectory with this name.
func isOwnDirectory(name string) bool {
	return slices.Contains([]string{"log", "streams", "streams-in-use", shadowDirectory, "standby"}, name) || strings.HasPrefix(name, "before-")
}

// isShared reports whether other programs seem to use the directory too.
func (d Directory) isShared(entries []fs.DirEntry) bool {
	if info, err := os.Stat(d.Path); err == nil && info.Mode()&fs.ModeSticky != 0 {
		return true
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.IsDir() && !isOwnDirectory(e.Name()) && e.Name() != files.LostAndFound
	})
}

// closeTree calls closeToOthers for a directory, which may be a symbolic link, and for all below it. It returns only
// the directory's error, because a private directory protects its content.
func closeTree(path string) error {
	root, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	_ = filepath.WalkDir(root, func(below string, e fs.DirEntry, err error) error { // The callback returns no error.
		if err == nil && (e.IsDir() || e.Type().IsRegular()) {
			_ = closeToOthers(below)
		}
		return nil
	})
	return closeToOthers(root)
}

// closeToOthers removes the rights of the group and of other users.
func closeToOthers(path string) error {
	const others = 0o077
	info, err := os.Stat(path)
	if err != nil || info.Mode()&others == 0 {
		return err
	}
	if err := os.Chmod(path, info.Mode()&^others); err != nil {
		return fmt.Errorf("its mode is %#o: %w", info.Mode().Perm(), err)
	}
	return nil
}
