package main

import (
	"archive/tar"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/validate"
	rpmutils "github.com/sassoftware/go-rpmutils"
)

// copySource copies the files that git doesn't ignore, and gives them the specified mode and time.
func copySource(t *testing.T, to string, mode os.FileMode, changed time.Time) {
	t.Helper()
	list, err := exec.CommandContext(t.Context(), "git", "-C", "..", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	must(t, err)
	for _, name := range strings.Split(strings.Trim(string(list), "\x00"), "\x00") {
		content, err := os.ReadFile(filepath.Join("..", name))
		if os.IsNotExist(err) {
			continue // The file's deletion is not committed yet.
		}
		path := filepath.Join(to, name)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(path), 0o755)
		}
		if err == nil {
			err = os.WriteFile(path, content, mode)
		}
		if err == nil {
			err = os.Chtimes(path, changed, changed)
		}
		must(t, err)
	}
}

// TestTheSameSourceMakesTheSameBytes builds every kind of package twice, in different directories.
func TestTheSameSourceMakesTheSameBytes(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1700000000")
	// Skip the package kind "tool-sources": it only repacks downloads, which some mirrors lack.
	kinds := slices.DeleteFunc(slices.Sorted(maps.Keys(makers)), func(kind string) bool { return kind == "tool-sources" })
	var sums []string
	out := ""
	for k, mode := range []os.FileMode{0o644, 0o600} {
		source := filepath.Join(t.TempDir(), strings.Repeat("deeper/", k))
		copySource(t, source, mode, time.Unix(int64(k)*1e9, 0))
		out = filepath.Join(t.TempDir(), "dist")
		must(t, run(t.Context(), &release{root: source}, out, kinds, []string{"linux/" + runtime.GOARCH}))
		text, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
		must(t, err)
		sums = append(sums, string(text))
	}
	if sums[0] != sums[1] {
		t.Errorf("the checksums of two builds differ; first\n%s\nthen\n%s", sums[0], sums[1])
	}
	files := len(kinds) + 1 // The package kind "image-rabbitmq" also writes a bill of materials.
	if _, err := exec.LookPath("apt-get"); err != nil {
		files -= 2
	} else {
		checkToolsAreListed(t, out)
	}
	if n := strings.Count(sums[0], "\n"); n != files {
		t.Errorf("SHA256SUMS lists %d files, want %d:\n%s", n, files, sums[0])
	}
	checkImage(t, out)
	checkRPM(t, out)
}

// checkToolsAreListed checks that the bill of materials of "image-rabbitmq" names its system packages.
func checkToolsAreListed(t *testing.T, out string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(out, "*_image-rabbitmq.cdx.json"))
	if err != nil || len(names) != 1 {
		t.Fatalf("found bills of materials %q (%v), want one", names, err)
	}
	text, err := os.ReadFile(names[0])
	must(t, err)
	for _, want := range []string{"/bash-static@", "/busybox-static@", "/dash@", "/libc6@", "glibc=", "pkg:golang/std@"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s should contain %q", names[0], want)
		}
	}
}

// checkRPM checks that the broker owns its data directory and can read its configuration, and that
// other users have no access to the directory or the configuration.
func checkRPM(t *testing.T, out string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(out, "*.rpm"))
	if err != nil || len(names) != 1 {
		t.Fatalf("found packages %q (%v), want one", names, err)
	}
	f, err := os.Open(names[0])
	must(t, err)
	defer f.Close()
	header, err := rpmutils.ReadHeader(f)
	must(t, err)
	required, err := header.GetStrings(rpmutils.REQUIRENAME)
	required = slices.DeleteFunc(required, func(name string) bool { return strings.HasPrefix(name, "rpmlib(") })
	if want := []string{"/usr/sbin/groupadd", "/usr/sbin/useradd"}; err != nil || !slices.Equal(required, want) {
		t.Errorf("the package requires %q (%v), want the program paths %q, because package names differ between distributions", required, err, want)
	}
	list, err := header.GetFiles()
	must(t, err)
	for _, name := range []string{"docs/operating/monitoring.md", "packaging/monitoring/dashboard.json", "packaging/monitoring/alerts.yaml"} {
		if !slices.ContainsFunc(list, func(f rpmutils.FileInfo) bool { return f.Name() == "/usr/share/doc/mirrormq/"+name }) {
			t.Errorf("the package lacks %s", name)
		}
	}
	for _, want := range []struct {
		path, user string
		mode       int
	}{
		{"/etc/mirrormq/mirrormq.yaml", "root", 0o640},
		{"/var/lib/mirrormq", "mirrormq", 0o700},
	} {
		k := slices.IndexFunc(list, func(f rpmutils.FileInfo) bool { return f.Name() == want.path })
		if k < 0 || list[k].UserName() != want.user || list[k].GroupName() != "mirrormq" || list[k].Mode()&0o777 != want.mode {
			t.Errorf("%s should exist and be accessible only to %s and the broker's group: %+v", want.path, want.user, list)
		}
	}
}

// checkImage reads the image as a container engine does.
func checkImage(t *testing.T, out string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(out, "*_image.tar"))
	if err != nil || len(names) != 1 {
		t.Fatalf("found images %q (%v), want one", names, err)
	}
	dir := t.TempDir()
	if text, err := exec.CommandContext(t.Context(), "tar", "-xf", names[0], "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpacking the image: %v: %s", err, text)
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err == nil {
		err = validate.Index(index)
	}
	must(t, err)
	manifest, err := index.IndexManifest()
	must(t, err)
	if name := manifest.Manifests[0].Annotations["io.containerd.image.name"]; !strings.HasPrefix(name, "localhost/mirrormq:") {
		t.Errorf("the image is called %q, want the full reference localhost/mirrormq:VERSION", name)
	}
	platforms, err := index.ImageIndex(manifest.Manifests[0].Digest)
	must(t, err)
	if manifest, err = platforms.IndexManifest(); err != nil {
		t.Fatal(err)
	}
	img, err := platforms.Image(manifest.Manifests[0].Digest)
	must(t, err)
	config, err := img.ConfigFile()
	must(t, err)
	if want := (v1.Platform{OS: "linux", Architecture: runtime.GOARCH}); !manifest.Manifests[0].Platform.Equals(want) || !config.Platform().Equals(want) {
		t.Errorf("the manifest has platform %v and the config has %v, want %v for both", manifest.Manifests[0].Platform, config.Platform(), want)
	}
	data := ""
	for files := tar.NewReader(mutate.Extract(img)); ; {
		h, err := files.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if h.Name == "var/lib/mirrormq/" || h.Name == "var/lib/mirrormq" {
			data = h.FileInfo().Mode().String()
			if h.Uid != user || config.Config.User != "65532:65532" {
				t.Errorf("uid %d owns the data and the broker runs as %s, want 65532 for both", h.Uid, config.Config.User)
			}
		}
	}
	if data != "drwxr-x---" {
		t.Errorf("the data directory has mode %q, want drwxr-x---", data)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
