package datadir

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestOnlyAMemberOfAnOlderReleaseMayTalkPlainText(t *testing.T) {
	data := Directory{Files: files.OS, Path: t.TempDir()}
	expect := func(what string, want backbone.Stage) {
		t.Helper()
		if got, _ := ReadStage(data); got != want {
			t.Errorf("%s: got %s, want %s", what, got, want)
		}
	}
	expect("a new directory", backbone.PlainNever)
	testsupport.Must(t, data.write(membersFile, []byte("b1\nb2\nb3\n")))
	expect("a member without the file", backbone.PlainAllowed)
	testsupport.Must(t, WriteStage(data, backbone.PlainEnded))
	expect("a stored stage", backbone.PlainEnded)
	testsupport.Must(t, data.write(stageFile, []byte("plain-a\x00")))
	expect("a damaged file", backbone.PlainNever)
}
