package datadir

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// newShadowedDisk returns a disk whose shadows count, and whose file of promises reads "old".
func newShadowedDisk(t *testing.T, seed uint64) (*memdisk.Disk, Directory) {
	disk := memdisk.New(seed)
	d := Directory{disk.Mount(), "/"}
	testsupport.Must(t, d.TrustShadows())
	testsupport.Must(t, d.write(promisesFile, []byte("old")))
	return disk, d
}

// Otherwise a repair would take back what the file has already said.
func TestAFileIsNeverNewerThanItsShadow(t *testing.T) {
	for step, isWritten := 1, false; !isWritten; step++ {
		disk, d := newShadowedDisk(t, uint64(step))
		disk.After(step, disk.LosePower)
		isWritten = d.write(promisesFile, []byte("new")) == nil
		disk.After(1, nil)
		disk.LosePower()
		d.Files = disk.Mount()
		file, err := files.ReadFile(d.Files, d.pathOf(promisesFile))
		testsupport.Must(t, err)
		if shadow, _ := d.readShadow(promisesFile); string(file) == "new" && string(shadow) != "new" {
			t.Errorf("after a power failure at step %d, the file is new and its shadow has %q, want it written first", step, shadow)
		}
		if isWritten && string(file) != "new" {
			t.Errorf("after a finished write, the file has %q, want the new content", file)
		}
	}
}

func TestAWriteFailsIfItsShadowDoes(t *testing.T) {
	disk, d := newShadowedDisk(t, 1)
	disk.FailNextSync()
	if d.write(promisesFile, []byte("new")) == nil {
		t.Error("BROKEN PROMISE: the write succeeds although the old shadow overrules it, want an error")
	}
}

func TestShadowsStillCountAfterAPowerFailure(t *testing.T) {
	for seed := range uint64(20) {
		disk := memdisk.New(seed)
		testsupport.Must(t, Directory{disk.Mount(), "/"}.TrustShadows())
		disk.LosePower()
		if !(Directory{disk.Mount(), "/"}).trustsShadows() {
			t.Fatalf("with seed %d, the shadows no longer count, want them trusted", seed)
		}
	}
}
