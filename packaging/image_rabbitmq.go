package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// rabbitmqUser is the uid and gid of the user rabbitmq in RabbitMQ's image.
const rabbitmqUser = 999

// toolPackages provide the image's shells and tools. /bin/sh is dash, as in RabbitMQ's image,
// because scripts rely on how dash's echo behaves. BusyBox's nc lacks -z, which health checks use.
// The package base-files has the texts of the licenses.
var toolPackages = []string{"base-files", "bash-static", "busybox-static", "dash", "libc6", "netcat-traditional"}

// loaders has the path of the dynamic loader for each processor.
var loaders = map[string]string{"amd64": "lib64/ld-linux-x86-64.so.2", "arm64": "lib/ld-linux-aarch64.so.1"}

// applets are the BusyBox commands that get a link. The list is fixed, because the build can't run
// a BusyBox for another processor to ask which commands it has.
const applets = `[ awk base64 basename cat chgrp chmod chown clear cmp cp cut date dd df diff dirname dos2unix du echo egrep env
	expr false fgrep find free getopt grep groups gunzip gzip head hexdump hostname id ip kill less ln ls md5sum mkdir mkfifo mktemp
	more mv netstat nl nproc nslookup od paste pidof ping printf ps pwd readlink realpath rm rmdir sed seq setsid sha1sum sha256sum
	sha512sum sleep sort stat stty su sync tac tail tar tee test timeout top touch tr true truncate tty uname uniq uptime vi watch wc
	wget which whoami xargs xxd yes zcat`

// rabbitmqImage builds the image that replaces RabbitMQ's, and a bill of materials for each of its
// platforms. Without apt it builds nothing, and says so.
func rabbitmqImage(r *release, out string) (names []string, err error) {
	if _, err := exec.LookPath("apt-get"); err != nil {
		return nil, skip(r.root, "image-rabbitmq takes its shell from Debian's packages, and this machine has no apt-get")
	}
	vendor, err := distribution()
	if err != nil {
		return nil, err
	}
	image, err := r.saveImage(out, "-rabbitmq", func(p program) ([]layerEntry, v1.Config, error) {
		if loaders[p.processor] == "" {
			return nil, v1.Config{}, fmt.Errorf("unsupported processor %s: want amd64 or arm64", p.processor)
		}
		packages, err := download(filepath.Join(r.work, "apt-"+p.processor), p.processor, toolPackages)
		if err != nil {
			return nil, v1.Config{}, err
		}
		for _, tool := range packages {
			r.toolSources = append(r.toolSources, tool.sources...)
		}
		sbom, err := r.imageSBOM(out, p, vendor, packages)
		if err != nil {
			return nil, v1.Config{}, err
		}
		names = append(names, sbom...)
		entries, err := r.rabbitmqEntries(p, vendor, packages)
		return entries, rabbitmqConfig(), err
	})
	return append(names, image...), err
}

func (r *release) sourcesArchive() string {
	return fileName("mirrormq_" + r.version + "_tool-sources.tar")
}

// toolSources writes the archive of the tools' source packages, which the GPL requires of anyone who
// distributes the image. A link to Debian's mirrors would not do, because the mirrors drop superseded
// versions. The archive is not built by default, because some mirrors lack sources.
func toolSources(r *release, out string) ([]string, error) {
	if len(r.toolSources) == 0 {
		return nil, errors.New("no image with tools was built: list the kind image-rabbitmq before this one")
	}
	dir := filepath.Join(r.work, "tool-sources")
	sources := slices.Compact(slices.Sorted(slices.Values(r.toolSources)))
	if err := downloadSources(dir, filepath.Join(r.work, "apt-sources"), "/etc/apt", sources); err != nil {
		return nil, err
	}
	return save(out, r.sourcesArchive(), func(w io.Writer) error { return r.tarDirectory(w, dir) })
}

// imageSBOM writes the bill of materials of the program and the tools beside it.
func (r *release) imageSBOM(out string, p program, vendor string, packages []systemPackage) ([]string, error) {
	parts, err := r.pageParts()
	if err != nil {
		return nil, err
	}
	for _, tool := range packages {
		parts = append(parts, tool.component(vendor))
	}
	return saveSBOM(out, r.name(p)+"_image-rabbitmq", r.contents(p, parts))
}

// rabbitmqConfig returns the settings with which a container runs the image. The container starts as
// root, and the entry point switches to the user rabbitmq.
func rabbitmqConfig() v1.Config {
	return v1.Config{
		Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"rabbitmq-server"},
		Env: []string{
			"PATH=/opt/rabbitmq/sbin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
			"HOME=/var/lib/rabbitmq", "RABBITMQ_HOME=/opt/rabbitmq", "RABBITMQ_DATA_DIR=/var/lib/rabbitmq",
			"MIRRORMQ_RABBITMQ_CONFIG=/etc/rabbitmq", "MIRRORMQ_DATA=/var/lib/rabbitmq/mirrormq",
			"MIRRORMQ_RABBITMQ_STARTUP_LINES=true",
			"MIRRORMQ_PROMETHEUS_LOGIN=true", // The image enables the plugin for metrics, and not its user.
		},
		Volumes:      map[string]struct{}{"/var/lib/rabbitmq": {}},
		ExposedPorts: map[string]struct{}{"5671/tcp": {}, "5672/tcp": {}, "15671/tcp": {}, "15672/tcp": {}, "15691/tcp": {}, "15692/tcp": {}, "25672/tcp": {}, "61613/tcp": {}, "15674/tcp": {}, "1883/tcp": {}, "15675/tcp": {}, "15678/tcp": {}, "5552/tcp": {}},
		Healthcheck: &v1.HealthConfig{
			Test:     []string{"CMD", "rabbitmq-diagnostics", "-q", "check_running"},
			Interval: 5 * time.Second, Timeout: 10 * time.Second, StartPeriod: 5 * time.Minute, Retries: 6,
		},
		Labels: map[string]string{"org.opencontainers.image.licenses": license + " AND GPL-2.0-only AND GPL-3.0-or-later AND LGPL-2.1-or-later AND BSD-3-Clause"},
	}
}

// rabbitmqEntries returns the image's file system.
func (r *release) rabbitmqEntries(p program, vendor string, packages []systemPackage) ([]layerEntry, error) {
	entries, err := r.toolEntries(p.processor, vendor, packages)
	if err != nil {
		return nil, err
	}
	own := func(name string) string { return r.source("packaging/rabbitmq/" + name) }
	for _, f := range []struct {
		name   string
		mode   int64
		owner  int
		source string
	}{
		{"etc/rabbitmq/conf.d/10-defaults.conf", 0o644, rabbitmqUser, own("10-defaults.conf")},
		{"etc/rabbitmq/enabled_plugins", 0o644, rabbitmqUser, own("enabled_plugins")},
		{"opt/rabbitmq/sbin/rabbitmq-server", 0o755, 0, own("rabbitmq-server")},
		{"usr/bin/apt-get", 0o755, 0, own("apt-get")},
		{"usr/bin/mirrormq", 0o755, 0, p.path},
		{"usr/local/bin/docker-entrypoint.sh", 0o755, 0, own("docker-entrypoint.sh")},
		{"usr/local/bin/gosu", 0o755, 0, own("gosu")},
		{"usr/share/doc/mirrormq/copyright", 0o644, 0, r.source("LICENSE")},
	} {
		content, err := os.ReadFile(f.source)
		if err != nil {
			return nil, err
		}
		entries = append(entries, layerEntry{f.name, f.mode, f.owner, content})
	}
	for _, name := range []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-streams", "rabbitmq-plugins", "rabbitmq-upgrade"} {
		entries = append(entries, link("opt/rabbitmq/sbin/"+name, "/usr/bin/mirrormq"))
	}
	// Any user may write to these, so that the image works with any --user.
	for _, name := range []string{"etc/rabbitmq/", "etc/rabbitmq/conf.d/", "var/lib/rabbitmq/", "var/log/rabbitmq/"} {
		entries = append(entries, layerEntry{name, 0o1777, rabbitmqUser, nil})
	}
	// Dockerfiles put a plugin's file here before they enable the plugin. The broker doesn't read it.
	entries = append(entries, layerEntry{"opt/rabbitmq/plugins/", 0o755, rabbitmqUser, nil}, link("plugins", "opt/rabbitmq/plugins"))
	return withDirectories(append(entries,
		link("usr/local/bin/rabbitmqadmin", "/usr/bin/mirrormq"), link("usr/local/bin/su-exec", "gosu"),
		link("usr/bin/apt", "apt-get"), link("usr/bin/apk", "apt-get"), link("bin", "usr/bin"), link("var/run", "../run"),
		layerEntry{"etc/group", 0o644, 0, []byte("root:x:0:\nrabbitmq:x:999:\n")},
		layerEntry{"etc/nsswitch.conf", 0o644, 0, []byte("passwd: files\ngroup: files\nhosts: files dns\n")},
		layerEntry{"etc/passwd", 0o644, 0, []byte("root:x:0:0:root:/root:/bin/bash\nrabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh\n")},
		layerEntry{"root/", 0o700, 0, nil}, layerEntry{"run/", 0o755, 0, nil}, layerEntry{"tmp/", 0o1777, 0, nil},
	)), nil
}

// toolEntries returns the shells and tools, with their licenses and the versions of their sources.
func (r *release) toolEntries(processor, vendor string, packages []systemPackage) (entries []layerEntry, err error) {
	type copied struct {
		from, to string
		mode     int64
	}
	text := func(name string) copied { return copied{"share/" + name, "usr/share/" + name, 0o644} }
	wanted := map[string][]copied{
		"base-files":         {text("common-licenses/GPL-2"), text("common-licenses/GPL-3"), text("common-licenses/LGPL-2.1")},
		"bash-static":        {{"bin/bash-static", "usr/bin/bash", 0o755}},
		"busybox-static":     {{"bin/busybox", "usr/bin/busybox", 0o755}},
		"dash":               {{"bin/dash", "usr/bin/dash", 0o755}},
		"libc6":              {{"lib/*/libc.so.6", "lib/libc.so.6", 0o755}, {"lib/*/ld-linux-*", loaders[processor], 0o755}},
		"netcat-traditional": {{"bin/nc.traditional", "usr/bin/nc", 0o755}},
	}
	sources := "This image has files of these " + vendor + " packages. For their sources, run apt-get source NAME=VERSION,\n" +
		"or ask the distributor of the image for " + r.sourcesArchive() + ".\n\n"
	for _, p := range packages {
		sources += p.name + " " + p.version + ", built from " + strings.Join(p.sources, " ") + "\n"
		for _, f := range append(wanted[p.name], text("doc/"+p.name+"/copyright")) {
			content, err := p.read(f.from)
			if err != nil {
				return nil, err
			}
			entries = append(entries, layerEntry{f.to, f.mode, 0, content})
		}
	}
	for name := range strings.FieldsSeq(applets) {
		entries = append(entries, link("usr/bin/"+name, "busybox"))
	}
	return append(entries, link("usr/bin/sh", "dash"), layerEntry{"usr/share/doc/SOURCES", 0o644, 0, []byte(sources)}), nil
}

// withDirectories adds the missing parents of the entries. It sorts the result by name, so a
// directory comes before its content.
func withDirectories(entries []layerEntry) []layerEntry {
	for _, e := range slices.Clone(entries) {
		for dir := path.Dir(path.Clean(e.name)); dir != "."; dir = path.Dir(dir) {
			entries = append(entries, layerEntry{dir + "/", 0o755, 0, nil})
		}
	}
	// The sort is stable, so a directory that the caller listed is the one that stays.
	slices.SortStableFunc(entries, func(a, b layerEntry) int { return strings.Compare(a.name, b.name) })
	return slices.CompactFunc(entries, func(a, b layerEntry) bool { return a.name == b.name })
}
