// Command packaging builds the release files: archives, deb and rpm packages, two container images,
// software bills of materials, and checksums. `make packages` calls it.
//
// It needs Go, and no container engine. Building the replacement for RabbitMQ's image also needs apt,
// which downloads the shell and tools for that image. The build is reproducible, given the same
// versions of those tools: all files get the timestamp in SOURCE_DATE_EPOCH, which the Makefile
// takes from the commit.
//
// The command is a separate module, so that users of the SDK don't inherit the command's dependencies.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// maker builds one kind of package for all platforms. It writes the files to the output directory
// and returns their names.
type maker func(r *release, out string) (names []string, err error)

var makers = map[string]maker{
	"archives": archives, "deb": debs, "rpm": rpms, "image": image, "image-rabbitmq": rabbitmqImage, "tool-sources": toolSources, "sbom": sboms,
}

func main() {
	var r release
	out := flag.String("out", "dist", "output `directory`; created if missing")
	kinds := flag.String("kinds", "archives,deb,rpm,image,image-rabbitmq,sbom", "`kinds` of package to build")
	platforms := flag.String("platforms", "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64,windows/arm64", "`platforms` to build for; deb, rpm and the images are built only for Linux")
	flag.StringVar(&r.root, "source", "..", "`directory` of the source")
	flag.StringVar(&r.setVersion, "version", "", "the `version`, if the source is not in a repository")
	flag.StringVar(&r.prebuilt, "binary", "", "package this program at `path` for this machine's platform, instead of building one")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, &r, *out, strings.Split(*kinds, ","), strings.Split(*platforms, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, r *release, out string, kinds, platforms []string) error {
	for _, kind := range kinds {
		if makers[kind] == nil {
			return fmt.Errorf("unknown kind %q: want archives, deb, rpm, image, image-rabbitmq, tool-sources or sbom", kind)
		}
	}
	var err error
	if r.work, err = os.MkdirTemp("", "mirrormq-packaging-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.work)
	if err := r.build(ctx, platforms); err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	if err := removeEarlier(out); err != nil {
		return err
	}
	var made []string
	for _, kind := range kinds {
		names, err := makers[kind](r, out)
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		made = append(made, names...)
	}
	return writeSums(out, made)
}

// skip reports work that this machine can't do, so that a test step doesn't count as passed. The parameter
// root is the directory of the source.
func skip(root, reason string) error {
	script := exec.Command("bash", filepath.Join(root, ".ci", "skip"), reason)
	script.Stdout, script.Stderr = os.Stderr, os.Stderr
	if err := script.Run(); err != nil {
		return fmt.Errorf("%s: %w", reason, err)
	}
	return nil
}

// removeEarlier removes the files of an earlier run, so that mirrormq_*.deb matches only the new
// version.
func removeEarlier(out string) error {
	sums, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for line := range strings.Lines(string(sums)) {
		_, name, ok := strings.Cut(strings.TrimSpace(line), "  ")
		if !ok || name != filepath.Base(name) {
			continue
		}
		if err := os.Remove(filepath.Join(out, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// writeSums writes SHA256SUMS in the format that sha256sum --check reads.
func writeSums(out string, names []string) error {
	slices.Sort(names)
	var sums strings.Builder
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(out, name))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(content), name)
	}
	fmt.Print(sums.String())
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), []byte(sums.String()), 0o644)
}

var specialCharacters = regexp.MustCompile(`[^A-Za-z0-9._-]`)

// fileName replaces each special character with a hyphen, such as the ~ and the + of a version. GitHub
// would replace them on upload, and SHA256SUMS would then list files that don't exist.
func fileName(name string) string { return specialCharacters.ReplaceAllString(name, "-") }

// save creates a file in the output directory, and calls the given function to fill it. It returns
// the file's name, as fileName has changed it. It removes the file on failure.
func save(out, name string, write func(io.Writer) error) ([]string, error) {
	name = fileName(name)
	path := filepath.Join(out, name)
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(write(f), f.Close()); err != nil {
		os.Remove(path)
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return []string{name}, nil
}
