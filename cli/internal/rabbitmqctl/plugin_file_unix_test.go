//go:build unix

package rabbitmqctl

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheBrokersUserCanReadANewListOfPlugins(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("MIRRORMQ_DATA", dir)
	t.Setenv("MIRRORMQ_RABBITMQ_CONFIG", dir)
	path := filepath.Join(dir, "enabled_plugins")
	wantMode := func(want os.FileMode) {
		t.Helper()
		info, err := os.Stat(path)
		testsupport.Must(t, err)
		if info.Mode() != want {
			t.Errorf("the file has the mode %v, want %v", info.Mode(), want)
		}
	}
	defer syscall.Umask(syscall.Umask(0o077))
	run(t, "rabbitmq-plugins enable rabbitmq_mqtt").Want(t, exit.OK)
	wantMode(0o644)

	testsupport.Must(t, os.Chmod(path, 0o640))
	run(t, "rabbitmq-plugins enable rabbitmq_stomp").Want(t, exit.OK)
	wantMode(0o640)
}
