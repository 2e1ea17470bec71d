package bench

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// peerName matches valid peer names: short enough for tables and charts, and long enough for the
// output of `git describe`.
var peerName = regexp.MustCompile(`^[A-Za-z0-9._+-]{1,32}$`)

// checkName returns an error if a peer name is invalid or already taken.
func checkName(name string, others []Peer) error {
	if !peerName.MatchString(name) {
		return errors.New("a name must have 1 to 32 letters, digits, dots, dashes, plus signs and underscores")
	}
	if slices.Contains(peerNames, name) || slices.ContainsFunc(others, func(p Peer) bool { return p.Name() == name }) {
		return fmt.Errorf("the name %s is taken", name)
	}
	return nil
}

// isFile reports whether path exists.
func isFile(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// buildOf returns a peer for the mirrormq binary at path. The name appears in reports and must
// differ from the names of the other peers.
func buildOf(ctx context.Context, name, path string, others []Peer) (Peer, error) {
	if err := checkName(name, others); err != nil {
		return Peer{}, fmt.Errorf("bench: build %q=%s: %w", name, path, err)
	}
	if path == "" {
		return Peer{}, fmt.Errorf("bench: build %s= has no path: use %[1]s=PATH", name)
	}
	binary, err := filepath.Abs(path) // A name without a slash must not be looked up in $PATH.
	if err != nil {
		return Peer{}, err
	}
	if _, err := exec.LookPath(binary); errors.Is(err, fs.ErrNotExist) {
		return Peer{}, fmt.Errorf("bench: build %s=%s: there is no such file", name, path)
	} else if err != nil {
		// The error is not wrapped, because an errno is also a net.Error and would look like a broken connection.
		return Peer{}, fmt.Errorf("bench: build %s=%s: not an executable file: %v", name, path, errors.Unwrap(err))
	}
	build := launch.MirrorMQ{Binary: binary, Label: name}
	if launch.Version(ctx, build) == "" {
		return Peer{}, fmt.Errorf("bench: build %s=%s: not a mirrormq program: its version command failed or printed no mirrormq version", name, path)
	}
	return mirrorMQ(build), nil
}

// isBuild reports whether the peer is a build of mirrormq.
func (p Peer) isBuild() bool {
	_, is := p.Program.(launch.MirrorMQ)
	return is
}
