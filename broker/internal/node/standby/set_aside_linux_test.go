package standby

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestDataOnVolumesAreSetAside(t *testing.T) {
	data := datadir.Directory{Files: files.OS, Path: t.TempDir()}
	mounted, linked := filepath.Join(data.Path, "log", "wal"), filepath.Join(data.Path, "streams")
	testsupport.Must(t, errors.Join(os.MkdirAll(mounted, 0o700), os.Symlink(t.TempDir(), linked)))
	if err := syscall.Mount("tmpfs", mounted, "tmpfs", 0, "size=1m"); err != nil {
		testsupport.Impossible(t, "mounting a small tmpfs requires root: "+err.Error())
	}
	t.Cleanup(func() { testsupport.Must(t, syscall.Unmount(mounted, 0)) })
	for _, volume := range []string{mounted, linked} {
		testsupport.Must(t, os.Mkdir(filepath.Join(volume, files.LostAndFound), 0))
		testsupport.Must(t, os.WriteFile(filepath.Join(volume, "file"), []byte("former"), 0o600))
	}
	r := Record{Takeover: &entry.Takeover{}, Rejoin: &Rejoin{}}
	testsupport.Must(t, SetAside(data, r, quiet))
	for _, folder := range []string{"log/wal", "streams"} {
		if got, err := os.ReadFile(filepath.Join(asideOf(data, r), folder, "file")); string(got) != "former" {
			t.Errorf("the file from %s has %q (error: %v), want its former content", folder, got, err)
		}
		if left, err := os.ReadDir(filepath.Join(data.Path, folder)); len(left) != 1 || left[0].Name() != files.LostAndFound {
			t.Errorf("%s holds %v (error: %v), want only the volume's own folder", folder, left, err)
		}
	}
}
