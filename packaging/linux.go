package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const (
	license     = "Apache-2.0"
	homepage    = "https://github.com/mirrormq/mirrormq"
	summary     = "message queue broker that every RabbitMQ client can use"
	description = summary + `
MirrorMQ speaks AMQP 0-9-1 as RabbitMQ does. Every message is in a checksummed
log that mirror brokers hold too, and is confirmed when most of them have it on
disk.`
	unitFile = "packaging/linux/mirrormq.service"
)

// debs builds the packages for Debian and its derivatives, with dpkg's conventional file names.
func debs(r *release, out string) ([]string, error) {
	return r.pack(out, deb.Default, func(info *nfpm.Info) {
		info.Section, info.Priority = "net", "optional"
		info.Depends = []string{"adduser"}
		// The script deb-postinst copies this file to /etc. If the package owned the file there, dpkg would
		// ask about the administrator's edits whenever a release adds a comment, and stop an unattended upgrade.
		info.Contents = append(info.Contents, &files.Content{
			Source: r.source("docs/mirrormq.yaml"), Destination: "/usr/share/mirrormq/mirrormq.yaml", FileInfo: &files.ContentFileInfo{Mode: 0o644},
		}, &files.Content{
			Destination: "/etc/mirrormq", Type: files.TypeDir, FileInfo: &files.ContentFileInfo{Mode: 0o755},
		})
		info.Scripts = nfpm.Scripts{
			PostInstall: r.source("packaging/linux/deb-postinst"), PreRemove: r.source("packaging/linux/deb-prerm"),
			PostRemove: r.source("packaging/linux/deb-postrm"),
		}
	})
}

// rpms builds the packages for Fedora, Red Hat, SUSE and their derivatives.
func rpms(r *release, out string) ([]string, error) {
	return r.pack(out, rpm.DefaultRPM, func(info *nfpm.Info) {
		info.Depends = []string{"/usr/sbin/groupadd", "/usr/sbin/useradd"} // Depend on paths, because the package with these programs has a different name on SUSE.
		info.RPM.Summary, info.RPM.Group, info.RPM.Packager = summary, "System Environment/Daemons", info.Maintainer
		info.RPM.BuildHost = "localhost" // A fixed name keeps the build reproducible.
		info.RPM.Compression = "zstd"
		info.Contents = append(info.Contents, &files.Content{
			Source: r.source("docs/mirrormq.yaml"), Destination: "/etc/mirrormq/mirrormq.yaml", Type: files.TypeConfigNoReplace,
			FileInfo: &files.ContentFileInfo{Mode: 0o640, Group: "mirrormq"}, // The file may contain passwords.
		})
		// The service would create this directory when it first starts, but a user may run
		// `mirrormq serve --check` before that.
		info.Contents = append(info.Contents, &files.Content{
			Destination: "/var/lib/mirrormq", Type: files.TypeDir, FileInfo: &files.ContentFileInfo{Mode: 0o700, Owner: "mirrormq", Group: "mirrormq"},
		})
		info.Scripts = nfpm.Scripts{
			PreInstall: r.source("packaging/linux/rpm-pre"), PostInstall: r.source("packaging/linux/rpm-post"),
			PreRemove: r.source("packaging/linux/rpm-preun"), PostRemove: r.source("packaging/linux/rpm-postun"),
		}
	})
}

func (r *release) pack(out string, packager nfpm.Packager, finish func(*nfpm.Info)) (names []string, err error) {
	for _, p := range r.programs {
		if p.system != "linux" {
			continue
		}
		contents, err := r.installed(p)
		if err != nil {
			return nil, err
		}
		info := &nfpm.Info{
			Name: "mirrormq", Arch: p.processor, Platform: "linux", Version: r.version, MTime: r.time,
			Maintainer: "MirrorMQ <mirrormq@users.noreply.github.com>", Vendor: "MirrorMQ", Homepage: homepage, License: license,
			Description: description, DisableGlobbing: true,
			Overridables: nfpm.Overridables{Contents: contents},
		}
		finish(info)
		info = nfpm.WithDefaults(info)
		made, err := save(out, packager.ConventionalFileName(info), func(w io.Writer) error { return packager.Package(info, w) })
		if err != nil {
			return nil, err
		}
		names = append(names, made...)
	}
	return names, nil
}

// installed returns the files that a package installs. It sets the file modes explicitly, because
// the modes in a checkout depend on the umask.
func (r *release) installed(p program) (files.Contents, error) {
	completion, err := r.completion()
	if err != nil {
		return nil, err
	}
	contents := files.Contents{
		{Source: p.path, Destination: "/usr/bin/mirrormq", FileInfo: &files.ContentFileInfo{Mode: 0o755}},
		// A private directory avoids conflicts with RabbitMQ's own tools.
		{Source: "/usr/bin/mirrormq", Destination: "/usr/lib/mirrormq/bin/rabbitmqctl", Type: files.TypeSymlink},
		{Source: "/usr/bin/mirrormq", Destination: "/usr/lib/mirrormq/bin/rabbitmq-diagnostics", Type: files.TypeSymlink},
		{Source: "/usr/bin/mirrormq", Destination: "/usr/lib/mirrormq/bin/rabbitmq-queues", Type: files.TypeSymlink},
		{Source: "/usr/bin/mirrormq", Destination: "/usr/lib/mirrormq/bin/rabbitmq-streams", Type: files.TypeSymlink},
		{Source: "/usr/bin/mirrormq", Destination: "/usr/lib/mirrormq/bin/rabbitmq-plugins", Type: files.TypeSymlink},
		{Source: "/usr/bin/mirrormq", Destination: "/usr/lib/mirrormq/bin/rabbitmq-upgrade", Type: files.TypeSymlink},
		{Source: r.source(unitFile), Destination: "/usr/lib/systemd/system/mirrormq.service"},
		{Source: completion, Destination: "/usr/share/bash-completion/completions/mirrormq"},
		{Source: r.source("LICENSE"), Destination: "/usr/share/doc/mirrormq/copyright"},
	}
	manual, err := r.manual()
	if err != nil {
		return nil, err
	}
	for _, f := range manual {
		contents = append(contents, &files.Content{Source: f.source, Destination: "/usr/share/doc/mirrormq/" + f.name})
	}
	for _, c := range contents {
		if c.FileInfo == nil {
			c.FileInfo = &files.ContentFileInfo{Mode: 0o644}
		}
	}
	return contents, nil
}

// completion writes the program's bash completion script to a file and returns the path.
func (r *release) completion() (path string, err error) {
	text, err := exec.Command(r.own.path, "completion", "bash").Output()
	if err != nil {
		return "", err
	}
	path = filepath.Join(r.work, "completion")
	return path, os.WriteFile(path, text, 0o644)
}
