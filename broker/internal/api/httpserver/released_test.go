package httpserver

import (
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestReleasedRoutesStillExist(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	testsupport.Must(t, err)
	s := newServer(newFake())
	served := map[string]bool{}
	for _, r := range s.withScriptRoute(s.routes(true)) {
		for method := range r.methods {
			served[r.path+" "+method] = true
		}
	}
	for line := range strings.Lines(string(released)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		for _, method := range words[1:] {
			if !served[words[0]+" "+method] {
				t.Errorf("the released route %s /api/%s is gone", method, words[0])
			}
		}
	}
}
