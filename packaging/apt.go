package main

import (
	"bytes"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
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
	// source is the name and version of the source package. builtUsing lists the sources of the
	// libraries that are linked statically.
	source, builtUsing string
	dir                string // holds the package's files
}

// download fetches packages for a processor from this machine's apt sources, and unpacks them
// below dir. apt checks their signatures. The result is in the order of the names.
func download(dir, processor string, names []string) ([]systemPackage, error) {
	if err := os.MkdirAll(filepath.Join(dir, "lists", "partial"), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "apt.conf"), fmt.Appendf(nil, aptConfiguration, dir, processor), 0o644); err != nil {
		return nil, err
	}
	// The update also fails if an unrelated source is down, so the download decides.
	_, updating := output(dir, "apt-get", "-c", "apt.conf", "-qq", "update")
	if _, err := output(dir, "apt-get", append([]string{"-c", "apt.conf", "-qq", "download"}, names...)...); err != nil {
		if updating != nil {
			err = fmt.Errorf("%w\n%w", updating, err)
		}
		return nil, fmt.Errorf("this machine's apt sources don't provide the tools for %s; build on Debian, or omit this kind from KINDS: %w", processor, err)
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
	const format = "${Version}|${Architecture}|${source:Package} (= ${source:Version})|${Built-Using}"
	text, err := output(dir, "dpkg-deb", "--show", "--showformat", format, files[0])
	if err != nil {
		return p, err
	}
	fields := strings.Split(text, "|")
	if len(fields) != 4 {
		return p, fmt.Errorf("dpkg-deb describes %s as %q, want four fields", name, text)
	}
	p.version, p.processor, p.source, p.builtUsing = fields[0], fields[1], fields[2], fields[3]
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

// sources names the source packages that the package was built from.
func (p systemPackage) sources() string { return strings.TrimSuffix(p.source+", "+p.builtUsing, ", ") }

// component describes the package for a bill of materials. The vendor is "debian" or "ubuntu".
func (p systemPackage) component(vendor string) cyclonedx.Component {
	at := "pkg:deb/" + vendor + "/" + p.name + "@" + url.QueryEscape(p.version) + "?arch=" + p.processor
	return cyclonedx.Component{
		Type: cyclonedx.ComponentTypeLibrary, Name: p.name, Version: p.version, BOMRef: at, PackageURL: at,
		Properties: &[]cyclonedx.Property{{Name: "sources", Value: p.sources()}},
	}
}

// distribution returns the id of this machine's distribution, such as "debian".
func distribution() (string, error) {
	return output("/", "sh", "-c", `. /etc/os-release && printf %s "$ID"`)
}
