package httpserver

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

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
