package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/CycloneDX/cyclonedx-go"
)

// aptConfiguration keeps apt's state in a directory of its own. So apt needs no root, changes
// nothing on this machine, and can see other architectures. The machine's sources, keys and proxies
// still apply, but its hooks don't.
const aptConfiguration = `#clear APT::Architectures;
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear Acquire::IndexTargets::deb::DEP-11;
Dir::State "%[1]s";
Dir::State::status "/dev/null";
Dir::Cache "%[1]s";
Dir::Cache::pkgcache "pkgcache.bin";
Acquire::Languages "none";
Acquire::GzipIndexes "false";
APT::Architecture "%[2]s";
APT::Architectures { "%[2]s"; };
`

// systemPackage is a downloaded and unpacked .deb.
type systemPackage struct {
	name, version, processor string
	// sources lists NAME=VERSION for this package's source package and each statically linked library.
	sources []string
	dir     string // holds the package's files
}

// fetch runs an apt-get command that downloads into dir. apt checks the signatures, and keeps its
// state in the given state directory. The settings are appended to aptConfiguration.
func fetch(dir, state, processor, settings string, command ...string) error {
	configuration := filepath.Join(state, "apt.conf")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.MkdirAll(filepath.Join(state, "lists", "partial"), 0o755)); err != nil {
		return err
	}
	if err := os.WriteFile(configuration, []byte(fmt.Sprintf(aptConfiguration, state, processor)+settings), 0o644); err != nil {
		return err
	}
	// The update also fails if an unrelated source is down, so its error is reported only if the
	// download fails too.
	_, updating := output(dir, "apt-get", "-c", configuration, "-qq", "update")
	if _, err := output(dir, "apt-get", append([]string{"-c", configuration, "-qq"}, command...)...); err != nil {
		return fmt.Errorf("this machine's apt sources don't provide a package; build on Debian with a complete mirror, or omit this kind from KINDS: %w", errors.Join(updating, err))
	}
	return nil
}

// sourceType matches the type of an entry in either format of sources.list.
var sourceType = regexp.MustCompile(`(?m)^(?:[ \t]*deb([ \t])|(Types: ?).*)`)

// downloadSources fetches source packages, given as NAME=VERSION, into dir. Few machines list
// deb-src entries, so apt gets a copy of the source lists from the directory etc, with the type of
// each entry changed to deb-src.
func downloadSources(dir, state, etc string, sources []string) error {
	parts := filepath.Join(state, "sources.list.d")
	if err := os.MkdirAll(parts, 0o755); err != nil {
		return err
	}
	lists, _ := filepath.Glob(etc + "/sources.list.d/*") // The pattern is valid.
	for _, list := range append(lists, etc+"/sources.list") {
		text, err := os.ReadFile(list)
		if err != nil {
			continue // Each list is optional, and apt reports a package that it can't find.
		}
		if err := os.WriteFile(filepath.Join(parts, filepath.Base(list)), sourceType.ReplaceAll(text, []byte("${2}deb-src${1}")), 0o600); err != nil {
			return err
		}
	}
	settings := fmt.Sprintf("Dir::Etc::SourceList \"/dev/null\";\nDir::Etc::SourceParts \"%s\";\n", parts)
	return fetch(dir, state, "amd64", settings, append([]string{"source", "--download-only", "--only-source"}, sources...)...)
}

// download fetches packages for a processor from this machine's apt sources, and unpacks them
// below dir. The result is in the order of the names.
func download(dir, processor string, names []string) ([]systemPackage, error) {
	if err := fetch(dir, dir, processor, "", append([]string{"download"}, names...)...); err != nil {
		return nil, fmt.Errorf("the tools for %s: %w", processor, err)
	}
	var packages []systemPackage
	for _, name := range names {
		p, err := unpack(dir, name)
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// unpack reads and extracts a package that was downloaded to dir.
func unpack(dir, name string) (systemPackage, error) {
	p := systemPackage{name: name, dir: filepath.Join(dir, name)}
	files, err := filepath.Glob(p.dir + "_*.deb")
	if err != nil || len(files) != 1 {
		return p, fmt.Errorf("apt-get downloaded %d files for %s, want one", len(files), name)
	}
	const format = "${Version}|${Architecture}|${source:Package}=${source:Version}, ${Built-Using}"
	text, err := output(dir, "dpkg-deb", "--show", "--showformat", format, files[0])
	if err != nil {
		return p, err
	}
	fields := strings.Split(text, "|")
	if len(fields) != 3 {
		return p, fmt.Errorf("dpkg-deb describes %s as %q, want three fields", name, text)
	}
	p.version, p.processor = fields[0], fields[1]
	p.sources = strings.Fields(strings.NewReplacer(" (= ", "=", ")", "", ",", " ").Replace(fields[2]))
	_, err = output(dir, "dpkg-deb", "--extract", files[0], p.dir)
	return p, err
}

// output runs a program in dir and returns its standard output.
func output(dir, program string, args ...string) (string, error) {
	var complaints bytes.Buffer
	c := exec.Command(program, args...)
	c.Dir, c.Stderr = dir, &complaints
	text, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, bytes.TrimSpace(complaints.Bytes()))
	}
	return string(text), nil
}

// read returns the package's file that matches a pattern. It also looks below /usr, where newer
// releases of Debian keep /bin and /lib.
func (p systemPackage) read(pattern string) ([]byte, error) {
	for _, top := range []string{"usr", "."} {
		if found, _ := filepath.Glob(filepath.Join(p.dir, top, pattern)); len(found) > 0 { // The patterns are constant and valid.
			return os.ReadFile(found[0])
		}
	}
	return nil, fmt.Errorf("the package %s %s has no file %s", p.name, p.version, pattern)
}

// component describes the package for a bill of materials. The vendor is "debian" or "ubuntu".
func (p systemPackage) component(vendor string) cyclonedx.Component {
	at := "pkg:deb/" + vendor + "/" + p.name + "@" + url.QueryEscape(p.version) + "?arch=" + p.processor
	return cyclonedx.Component{
		Type: cyclonedx.ComponentTypeLibrary, Name: p.name, Version: p.version, BOMRef: at, PackageURL: at,
		Properties: &[]cyclonedx.Property{{Name: "sources", Value: strings.Join(p.sources, " ")}},
	}
}

// distribution returns the id of this machine's distribution, such as "debian".
func distribution() (string, error) {
	return output("/", "sh", "-c", `. /etc/os-release && printf %s "$ID"`)
}
