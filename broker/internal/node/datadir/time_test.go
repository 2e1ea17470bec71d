package datadir

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

func TestTheTimeIsReadUnlessItIsDamaged(t *testing.T) {
	data := Directory{Files: files.OS, Path: t.TempDir()}
	want := clustertime.Record{Era: 1, Time: 2000, Wall: 3000, Leads: map[entry.GroupID]time.Duration{4: -5}}
	testsupport.Must(t, WriteTime(data, want))
	if got, err := ReadTime(data); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and the error %v, want %+v", got, err, want)
	}
	file, err := os.ReadFile(data.pathOf(timeFile))
	testsupport.Must(t, err)
	if !bytes.HasSuffix(file, []byte("\n"+`{"era":1,"time":2000,"wall":3000,"leads":{"4":-5}}`)) {
		t.Errorf("the file has %q, want the released format", file)
	}
	testsupport.Must(t, os.WriteFile(data.pathOf(timeFile), bytes.Replace(file, []byte(":2000"), []byte(":3000"), 1), 0o600))
	if got, err := ReadTime(data); !errors.Is(err, log.ErrDamaged) || got.Time != 0 {
		t.Errorf("got %+v and the error %v, want no record, and log.ErrDamaged", got, err)
	}
}
