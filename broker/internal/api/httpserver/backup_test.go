package httpserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// fakeBackups uses a fixed text as its backup. Tests trigger failures by selecting certain vhosts.
type fakeBackups struct {
	Backups
	restored string
}

var manyBytes = strings.Repeat("0123456789abcdef", 1<<16)

func (*fakeBackups) Backup(_ context.Context, selected topology.Selection, w io.Writer) error {
	switch selected.Vhost {
	case "none":
		return apitypes.NotFound("there is no vhost")
	case "endless":
		for {
			if _, err := io.WriteString(w, manyBytes); err != nil {
				return err
			}
		}
	case "breaks":
		_, err := io.WriteString(w, manyBytes)
		return errors.Join(errors.New("no more"), err)
	}
	_, err := io.WriteString(w, manyBytes+selected.Vhost+selected.Queue)
	return err
}

func (f *fakeBackups) Restore(_ context.Context, from io.Reader, r backups.Options) (apitypes.Restored, error) {
	if r.Selected.Vhost == "full" {
		return apitypes.Restored{}, apitypes.Refused("it has messages")
	}
	text, err := io.ReadAll(from)
	f.restored = fmt.Sprint(len(text), r.Selected.Vhost, r.Selected.Queue, r.Append, r.By)
	return apitypes.Restored{Queues: 3}, err
}

// ask sends a request as guest. The response is closed when the test ends.
func ask(t *testing.T, method, url string, body io.Reader) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	testsupport.Must(t, err)
	r.SetBasicAuth("guest", "guest")
	answer, err := http.DefaultClient.Do(r)
	testsupport.Must(t, err)
	t.Cleanup(func() { answer.Body.Close() })
	return answer
}

func TestBackupStreamCompletesOrReportsFailure(t *testing.T) {
	_, address := started(t, newFake())
	if code, text := fetch(t, address, "/api/backup?vhost=v&queue=q"); code != 200 || text != manyBytes+"vq" {
		t.Errorf("backup: got status %d and %d bytes, want 200 and the whole backup", code, len(text))
	}
	if code, text := fetch(t, address, "/api/backup?vhost=none"); code != 404 || !strings.Contains(text, "there is no vhost") {
		t.Errorf("unknown vhost: %d %s, want 404 with the reason", code, text)
	}
	if code, text := fetch(t, address, "/api/backup?queue=q"); code != 400 {
		t.Errorf("queue without vhost: %d %s, want 400", code, text)
	}
	answer := ask(t, http.MethodGet, "http://"+address+"/api/backup?vhost=breaks", nil)
	if _, err := io.ReadAll(answer.Body); err == nil {
		t.Error("reading an aborted backup succeeded, want an error")
	}
}

func TestRestoreCanBeRefusedDuringUpload(t *testing.T) {
	f := newFake()
	_, address := started(t, f)
	post := func(query string) (int, string) {
		t.Helper()
		answer := ask(t, http.MethodPost, "http://"+address+"/api/restore?"+query, io.MultiReader(bytes.NewReader([]byte(manyBytes)), strings.NewReader(manyBytes)))
		text, err := io.ReadAll(answer.Body)
		testsupport.Must(t, err)
		return answer.StatusCode, string(text)
	}
	if code, text := post("vhost=v&append=true"); code != 200 || !strings.Contains(text, `"queues":3`) || f.restored != fmt.Sprint(2*len(manyBytes), "v", "", true, "guest") {
		t.Errorf("restore: got status %d and body %s, and the source got %s; want 200, 3 queues, and all bytes and options at the source", code, text, f.restored)
	}
	for range 20 {
		if code, text := post("vhost=full"); code != 409 || !strings.Contains(text, "it has messages") {
			t.Errorf("refused restore: %d %s, want 409 with the reason", code, text)
		}
	}
}

func TestOnlyAdministratorsMakeAndRestoreBackups(t *testing.T) {
	f := newFake()
	f.addUser("watcher", "monitoring")
	s := newServer(f)
	for _, r := range []*http.Request{request("GET", "/api/backup"), request("POST", "/api/restore")} {
		r.SetBasicAuth("watcher", "secret")
		if w := serve(s, r); w.Code == 200 || f.restored != "" {
			t.Errorf("%s: %d %s, want a refusal and nothing restored", r.URL, w.Code, w.Body)
		}
	}
}

func TestStalledBackupDoesNotBlockClose(t *testing.T) {
	s, address := started(t, newFake())
	ask(t, http.MethodGet, "http://"+address+"/api/backup?vhost=endless", nil)
	ctx, cancel := context.WithTimeout(t.Context(), streamTimeout/2)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Error(err)
	}
}
