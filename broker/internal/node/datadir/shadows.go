package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// The small files of the data directory say who this broker is, whom it trusts, and what it has acknowledged. These
// files have no checksums, and a lost file looks like a file that was never written. So each file has a shadow: a
// file of the same name in shadowDirectory, which begins with a line of 8 hexadecimal digits, the CRC-32 (IEEE) of
// the rest. The shadow is written first, and a valid shadow overrules its file.
//
// Releases up to 0.5.0 change the files, and leave the shadows as they are. A shadow may then be older than its
// file. So shadows overrule their files only once trustedFile exists. That marker is written when the format level
// has become too high for those releases to open the directory.
const (
	shadowDirectory = "shadow"
	trustedFile     = "trusted"
	shadowHeader    = "%08x\n"
)

// shadowed lists the files that have a shadow. None of them is ever removed.
var shadowed = []string{membersFile, stateFile, peersFile, promisesFile, replacementFile, openedFile}

func (d Directory) shadowOf(name string) string { return filepath.Join(d.Path, shadowDirectory, name) }

func encodeShadow(content []byte) []byte {
	return append(fmt.Appendf(nil, shadowHeader, crc32.ChecksumIEEE(content)), content...)
}

// readShadow returns the content in a file's shadow. ok is false if the shadow is absent, unreadable or damaged.
func (d Directory) readShadow(name string) (content []byte, ok bool) {
	shadow, err := files.ReadFile(d.Files, d.shadowOf(name))
	_, content, _ = bytes.Cut(shadow, []byte("\n"))
	return content, err == nil && bytes.Equal(shadow, encodeShadow(content))
}

func (d Directory) writeShadow(name string, content []byte) error {
	if err := d.Files.MkdirAll(filepath.Join(d.Path, shadowDirectory), 0o700); err != nil {
		return err
	}
	return files.WriteAtomically(d.Files, d.shadowOf(name), encodeShadow(content))
}

func (d Directory) trustsShadows() bool {
	_, err := d.Files.Stat(d.shadowOf(trustedFile))
	return err == nil
}

// TrustShadows lets the shadows overrule their files from now on.
//
// REQUIRES: Repair has run in this process, and the format level is at least topology.LowestLevel.
func (d Directory) TrustShadows() error {
	if d.trustsShadows() {
		return nil
	}
	if err := d.writeShadow(trustedFile, []byte("The files in this directory overrule those of the same names in its parent.\n")); err != nil {
		return err
	}
	return d.sync()
}

// Repair makes each small file agree with its shadow. REQUIRES: nothing else writes to the directory meanwhile.
func (d Directory) Repair(logger *slog.Logger) error {
	for _, name := range shadowed {
		if err := d.repair(name, logger); err != nil {
			return fmt.Errorf("%s: %w", d.pathOf(name), err)
		}
	}
	return nil
}

func (d Directory) repair(name string, logger *slog.Logger) error {
	shadow, hasShadow := d.readShadow(name)
	content, err := files.ReadFile(d.Files, d.pathOf(name))
	switch {
	case hasShadow && err == nil && bytes.Equal(content, shadow):
		return nil
	case hasShadow && d.trustsShadows():
		logger.Warn("restoring a file from its shadow: the file is damaged, was edited, or a crash interrupted its update", "file", d.pathOf(name))
		return files.WriteAtomically(d.Files, d.pathOf(name), shadow)
	case err == nil: // The shadow is absent, damaged or not trusted yet, so the file decides.
		return d.writeShadow(name, content)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case hasShadow: // The file's first write was interrupted.
		return errors.Join(d.Files.Remove(d.shadowOf(name)), d.Files.SyncDirectory(filepath.Dir(d.shadowOf(name))))
	}
	return nil
}
