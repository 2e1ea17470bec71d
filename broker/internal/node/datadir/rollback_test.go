package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

func TestFilesAreForgottenOnlyAfterARunOfTheFormerRelease(t *testing.T) {
	data := Directory{Files: files.OS, Path: t.TempDir()}
	r := Rollback{Data: data, Log: filepath.Join(data.Path, "log")}
	start := func(when string, wantRun bool, wantTime int64, wantStage backbone.Stage) {
		t.Helper()
		l, err := log.Open(r.Log, log.Options{})
		testsupport.Must(t, err)
		testsupport.Must(t, l.Close())
		hasRun, err := r.ForgetOutdated()
		testsupport.Must(t, err)
		record, _ := ReadTime(data)
		if stage, _ := ReadStage(data); hasRun != wantRun || record.Time != wantTime || stage != wantStage {
			t.Errorf("%s: got %t, the time %d and %s, want %t, %d and %s", when, hasRun, record.Time, stage, wantRun, wantTime, wantStage)
		}
	}
	run := func(stage backbone.Stage) {
		testsupport.Must(t, r.Watch())
		testsupport.Must(t, WriteTime(data, clustertime.Record{Time: 5}))
		testsupport.Must(t, WriteStage(data, stage))
	}
	start("in a new directory", false, 0, backbone.PlainNever)
	testsupport.Must(t, data.write(membersFile, []byte("b1\nb2\nb3\n")))
	start("at the upgrade", true, 0, backbone.PlainAllowed)
	run(backbone.PlainNever)
	start("at a restart", false, 5, backbone.PlainNever)
	testsupport.Must(t, os.Remove(log.WitnessPath(r.Log)))
	start("at the second upgrade", true, 0, backbone.PlainAllowed)
	run(backbone.PlainEnded)
	testsupport.Must(t, r.End())
	start("after the level has risen", false, 5, backbone.PlainEnded)
}
