package damage

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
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

func TestTheListNamesWhatIsReadableAndEndsWithItsFile(t *testing.T) {
	dir := t.TempDir()
	kept := filepath.Join(dir, "entry-1")
	testsupport.Must(t, os.WriteFile(kept, nil, 0o600))
	content := entry.Content{Exchange: []byte("shop"), RoutingKey: []byte("new"), Properties: []byte("\x00\x80\x07order-7")}
	holders := []queue.Holder{{Vhost: "/", Name: "q", Count: 2, Messages: []queue.Message{
		{ID: 7, Ref: entry.Ref{Offset: 100, Size: 900}}, {ID: 8, Ref: entry.Ref{Offset: 1012, Size: 50}},
	}}}
	rows := rowsOf(holders, func(ref entry.Ref) (int, []byte) {
		if ref.Offset == 100 {
			return 125, content.Append(nil)
		}
		return 1037, nil
	})
	notes := OpenNotes(files.OS, dir, slog.New(slog.DiscardHandler))
	testsupport.Must(t, notes.write(kept, 1, lossesOf(holders, kept), rows...))
	const want = "vhost,queue,number,start,size,exchange,routing_key,message_id\n/,q,7,125,900,shop,new,order-7\n/,q,8,1037,50,,,\n"
	if got, err := os.ReadFile(kept + ".1.csv"); string(got) != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	testsupport.Must(t, os.Remove(kept))
	listed := notes.List()
	if left, _ := os.ReadDir(dir); len(listed)+len(left) > 0 {
		t.Errorf("got the notes %v and the files %v after the deletion, want none", listed, left)
	}
}

func TestACountBesideUncountedMessagesIsALowerBound(t *testing.T) {
	hit := queue.Hit{Holders: []queue.Holder{{Vhost: "/", Name: "q", Count: 1}}}
	testsupport.ExpectText(t, "the losses", fmt.Sprint(lossesOfHit(hit, "f")), "has lost 1 of its messages; the bytes are in f]")
	hit.HasUnknown = true
	losses := fmt.Sprint(lossesOfHit(hit, "f"))
	testsupport.ExpectText(t, "the losses", losses, "has lost at least 1 of its messages")
	testsupport.ExpectText(t, "the losses", losses, "can't be counted")
}

func TestEachCountIsALowerBoundWhileSomeMessagesAreUncounted(t *testing.T) {
	dir := t.TempDir()
	notes := OpenNotes(files.OS, dir, slog.New(slog.DiscardHandler))
	for name, loss := range map[string]apitypes.SetAside{"a": {Queue: "q", Messages: 5}, "b": {}} {
		testsupport.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		testsupport.Must(t, notes.write(filepath.Join(dir, name), 1, []apitypes.SetAside{loss}))
	}
	testsupport.ExpectText(t, "the losses", fmt.Sprint(notes.List()), "has lost at least 5 of its messages")
}
