package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/log"
)

// Directory is a broker's data directory. Its methods read and write the small files in it.
type Directory struct {
	Files files.System
	Path  string
}

func (d Directory) pathOf(name string) string { return filepath.Join(d.Path, name) }

// has reports whether a file exists.
func (d Directory) has(name string) (bool, error) {
	_, err := d.read(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// read returns a file's content. It prefers the file's shadow, if that shadow is valid and the directory's shadows
// are trusted. They are trusted once no older release, which would update only the file, can open the directory:
// see TrustShadows.
func (d Directory) read(name string) ([]byte, error) {
	if content, ok := d.readShadow(name); ok && d.trustsShadows() {
		return content, nil
	}
	return files.ReadFile(d.Files, d.pathOf(name))
}

// write writes a file durably and atomically: a crash leaves all of the new content or none of it. If the file has
// a shadow, the shadow is written first.
func (d Directory) write(name string, content []byte) error {
	if slices.Contains(shadowed, name) {
		if err := d.writeShadow(name, content); err != nil {
			return err
		}
	}
	return files.WriteAtomically(d.Files, d.pathOf(name), content)
}

// readJSON decodes a file into v. If the file does not exist, v stays unchanged.
func (d Directory) readJSON(name string, v any) error {
	content, err := d.read(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", d.pathOf(name), err)
	}
	if err := json.Unmarshal(content, v); err != nil {
		return d.damaged(name, err)
	}
	return nil
}

// damaged returns the error for a file that can't be decoded, and that no shadow repairs.
func (d Directory) damaged(name string, why error) error {
	return &log.DamagedError{File: d.pathOf(name), Reason: why.Error()}
}

// writeJSON encodes v, and writes it as write does.
func (d Directory) writeJSON(name string, v any) error {
	content, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return d.write(name, content)
}

func (d Directory) sync() error { return d.Files.SyncDirectory(d.Path) }
