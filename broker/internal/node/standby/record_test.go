package standby

import (
	"bytes"
	"io/fs"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
)

func mount(disk *memdisk.Disk) datadir.Directory {
	return datadir.Directory{Files: disk.Mount(), Path: "/"}
}

func TestAWrittenRecordSurvivesAPowerFailure(t *testing.T) {
	for seed := range uint64(20) {
		disk := memdisk.New(seed)
		data := mount(disk)
		testsupport.Must(t, Record{Cut: cutAt(1)}.Write(data))
		testsupport.Must(t, Record{Cut: cutAt(2)}.Write(data))
		disk.LosePower()
		if r, err := ReadRecord(mount(disk)); r.Cut.Of(0).Index != 2 {
			t.Fatalf("BROKEN PROMISE: with seed %d, the record has the cut %v (error: %v), want 2", seed, r.Cut, err)
		}
	}
}

func TestADamagedRecordIsRefused(t *testing.T) {
	disk := memdisk.New(1)
	data := mount(disk)
	testsupport.Must(t, Record{Cut: cutAt(123456)}.Write(data))
	testsupport.Must(t, disk.Damage(pathOf(data, recordFile), func(content []byte) []byte {
		return bytes.Replace(content, []byte("123456"), []byte("123457"), 1)
	}))
	_, err := ReadRecord(data)
	testsupport.ExpectError(t, "reading the record", err, log.ErrDamaged)
}

func TestDataAreSetAsideOnlyOnce(t *testing.T) {
	data := mount(memdisk.New(1))
	testsupport.Must(t, Record{Takeover: &entry.Takeover{}, Rejoin: &Rejoin{}}.Write(data))
	start := func(content string) {
		testsupport.Must(t, data.Files.MkdirAll("/log", 0o700))
		testsupport.Must(t, files.WriteAtomically(data.Files, "/log/file", []byte(content)))
		r, err := ReadRecord(data)
		testsupport.Must(t, err)
		testsupport.Must(t, SetAside(data, r, quiet))
	}
	start("former")
	_, err := data.Files.Stat("/log")
	testsupport.ExpectError(t, "looking for the former log", err, fs.ErrNotExist)
	start("new")
	for path, want := range map[string]string{"/before-00010101T000000Z/log/file": "former", "/log/file": "new"} {
		if got, err := files.ReadFile(data.Files, path); string(got) != want {
			t.Errorf("after a restart, %s has %q (error: %v), want %q", path, got, err, want)
		}
	}
}
