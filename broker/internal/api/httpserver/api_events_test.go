package httpserver

import (
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestEventsAreSelectedByTheirWholeName(t *testing.T) {
	q, _ := eventQueryOf(httptest.NewRecorder(), request("GET", "/api/events?name=orders"))
	for name, want := range map[string]bool{"orders": true, "orders.eu": false, "Orders": false} {
		if got := q.matches(&apitypes.Event{Name: name}); got != want {
			t.Errorf("the event of %q is selected: %t, want %t", name, got, want)
		}
	}
}

func TestNoHandlerLogsAChangePastTheHistory(t *testing.T) {
	direct := regexp.MustCompile(`Logger\.Info\((.|,\n)*"by", `)
	files, err := filepath.Glob("*.go")
	testsupport.Must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testsupport.Must(t, err)
		for _, call := range direct.FindAll(text, -1) {
			t.Errorf("%s has %s…, want Server.logChange", file, call)
		}
	}
}
