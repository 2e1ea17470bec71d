package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestSourcesComeFromTheMirrorsOfThePackages(t *testing.T) {
	needs(t, "apt-get")
	const content = "the source\n"
	for list, entry := range map[string]string{
		"sources.list":             "deb [trusted=yes] copy:%s ./\n",
		"sources.list.d/a.sources": "Types: deb\nURIs: copy:%s\nSuites: ./\nTrusted: yes\n",
	} {
		mirror, out := t.TempDir(), t.TempDir()
		index := fmt.Sprintf("Package: tool\nVersion: 1\nDirectory: .\nChecksums-Sha256:\n %x %d tool_1.tar.xz\n", sha256.Sum256([]byte(content)), len(content))
		for name, text := range map[string]string{list: fmt.Sprintf(entry, mirror), "Sources": index, "tool_1.tar.xz": content} {
			path := filepath.Join(mirror, name)
			must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)))
		}
		if err := downloadSources(out, t.TempDir(), mirror, []string{"tool=1"}); err != nil {
			t.Fatalf("%s: %v", list, err)
		}
		if got, err := os.ReadFile(filepath.Join(out, "tool_1.tar.xz")); string(got) != content {
			t.Errorf("%s: downloaded %q (error %v), want %q", list, got, err, content)
		}
		if downloadSources(out, t.TempDir(), mirror, []string{"tool=2"}) == nil {
			t.Errorf("%s: downloading a missing version should fail", list)
		}
	}
}
