package damage

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheFirstNoteOfEachGroupOutlastsARestart(t *testing.T) {
	dir := t.TempDir()
	kept := filepath.Join(dir, "segment-1")
	testsupport.Must(t, os.WriteFile(kept, nil, 0o600))
	open := func() *Notes { return OpenNotes(files.OS, dir, slog.New(slog.DiscardHandler)) }
	want := []apitypes.SetAside{{Queue: "a", Messages: 5, File: kept}, {Queue: "b", Messages: 7, File: kept}}
	testsupport.Must(t, open().write(kept, 1, want[:1]))
	testsupport.Must(t, open().write(kept, 2, want[1:]))
	testsupport.Must(t, open().write(kept, 1, []apitypes.SetAside{{Queue: "a", Messages: 1}}))
	if got := open().List(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
