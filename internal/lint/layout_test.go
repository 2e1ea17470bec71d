package lint

import (
	"slices"
	"strings"
	"testing"
)

// layouts lists the folders of each tree from top to bottom. docs/contributing/architecture.md draws them.
var layouts = map[string][]string{
	"broker/internal/": {"simulation", "brokertest", "api", "jobs", "protocol", "messaging", "login", "node", "storage"},
	"internal/":        {"systemtest", "lint", "testsupport", "trips", "backbone", "streamfiles", "rabbitmqadmin", "model", "wire", "host", "text", "base"},
}

func TestAFolderImportsOnlyThoseBelowIt(t *testing.T) {
	for _, s := range sources(t) {
		for tree, folders := range layouts {
			// floor returns the place of a package's folder in the list, or -1.
			floor := func(room string) int {
				return slices.IndexFunc(folders, func(folder string) bool { return within(room, tree+folder) })
			}
			if s.test || !strings.HasPrefix(s.room, tree) {
				continue
			}
			if floor(s.room) < 0 {
				t.Errorf("%s: put the package into one of the folders %v of %s", s.path, folders, tree)
			}
			for _, imported := range importNames(s) {
				if to := floor(strings.TrimPrefix(imported, module+"/")); 0 <= to && to < floor(s.room) {
					t.Errorf("%s imports %s, but the folder %s lies above it", s.path, imported, folders[to])
				}
			}
		}
	}
}
