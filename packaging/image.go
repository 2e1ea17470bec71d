package main

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/compression"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// user is the uid that runs the broker in a container. Other distroless images use the same uid, so
// volumes are compatible.
const user = 65532

// imageName is a full image reference, with a host. An image with a short name would not be found:
// containerd stores the name unchanged, but its clients look up short names under docker.io.
const imageName = "localhost/mirrormq"

// The broker listens on all of the container's interfaces, with IPv4 and IPv6. The container's network controls access.
// The user hasn't asked for the metrics port, so that port names nothing without a login.
const imageConfiguration = `data: /var/lib/mirrormq
amqp: ":5672"
http: ":15672"
prometheus: ":15692"
prometheus-login: true
`

// imageContent returns the files of an image for one platform, and how a container runs them.
type imageContent func(p program) ([]layerEntry, v1.Config, error)

// layerEntry is a file, a directory (its name ends with a slash) or a symbolic link in an image.
type layerEntry struct {
	name    string
	mode    int64 // with fs.ModeSymlink for a link
	owner   int
	content []byte // the target, for a link
}

func link(name, target string) layerEntry {
	return layerEntry{name, int64(fs.ModeSymlink) | 0o777, 0, []byte(target)}
}

// image builds the image that holds only the program.
func image(r *release, out string) ([]string, error) { return r.saveImage(out, "", r.plainContent) }

// saveImage builds one multi-architecture image, as a tar of an OCI layout that skopeo, podman and
// others can read. The suffix is added to the image's tag and to the name of its file.
func (r *release) saveImage(out, suffix string, content imageContent) ([]string, error) {
	index := v1.ImageIndex(mutate.IndexMediaType(empty.Index, types.OCIImageIndex))
	for _, p := range r.programs {
		if p.system != "linux" {
			continue
		}
		img, err := r.imageFor(p, content)
		if err != nil {
			return nil, err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: p.system, Architecture: p.processor}},
		})
	}
	dir := filepath.Join(r.work, "image"+suffix)
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return nil, err
	}
	err = path.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": r.tag() + suffix, "io.containerd.image.name": imageName + ":" + r.tag() + suffix,
	}))
	if err != nil {
		return nil, err
	}
	return save(out, "mirrormq_"+r.version+"_image"+suffix+".tar", func(w io.Writer) error { return r.tarDirectory(w, dir) })
}

// tag returns the version as a valid image tag.
func (r *release) tag() string { return strings.ReplaceAll(r.version, "+", "-") }

func (r *release) imageFor(p program, content imageContent) (v1.Image, error) {
	entries, running, err := content(p)
	if err != nil {
		return nil, err
	}
	files, err := r.layer(entries)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompression(compression.GZip))
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err := mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: r.time}, CreatedBy: "mirrormq's packaging"}})
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = p.system, p.processor, v1.Time{Time: r.time}
	config.Config = running
	config.Config.Labels = map[string]string{
		"org.opencontainers.image.title": "MirrorMQ", "org.opencontainers.image.description": summary,
		"org.opencontainers.image.version": r.version, "org.opencontainers.image.revision": r.revision,
		"org.opencontainers.image.created": r.time.Format("2006-01-02T15:04:05Z"), "org.opencontainers.image.licenses": license,
		"org.opencontainers.image.source": homepage, "org.opencontainers.image.url": homepage,
	}
	maps.Copy(config.Config.Labels, running.Labels)
	return mutate.ConfigFile(img, config)
}

// plainConfig returns how a container runs the program.
func plainConfig() v1.Config {
	return v1.Config{
		User: "65532:65532", WorkingDir: "/var/lib/mirrormq",
		Entrypoint: []string{"/usr/bin/mirrormq"}, Cmd: []string{"serve"},
		Env:          []string{"PATH=/usr/bin:/usr/lib/mirrormq/bin", "MIRRORMQ_CONFIG=/etc/mirrormq/mirrormq.yaml"},
		Volumes:      map[string]struct{}{"/var/lib/mirrormq": {}},
		ExposedPorts: map[string]struct{}{"5672/tcp": {}, "15672/tcp": {}, "15692/tcp": {}, "61613/tcp": {}, "15674/tcp": {}, "1883/tcp": {}, "15675/tcp": {}, "15678/tcp": {}, "5552/tcp": {}},
	}
}

// plainContent returns the program and the system files that it needs.
func (r *release) plainContent(p program) ([]layerEntry, v1.Config, error) {
	program, err := os.ReadFile(p.path)
	if err != nil {
		return nil, v1.Config{}, err
	}
	license, err := os.ReadFile(r.source("LICENSE"))
	if err != nil {
		return nil, v1.Config{}, err
	}
	return withDirectories([]layerEntry{
		{"etc/group", 0o644, 0, []byte("root:x:0:\nmirrormq:x:65532:\n")},
		{"etc/mirrormq/mirrormq.yaml", 0o644, 0, []byte(imageConfiguration)},
		{"etc/passwd", 0o644, 0, []byte("root:x:0:0:root:/:/sbin/nologin\nmirrormq:x:65532:65532:MirrorMQ:/var/lib/mirrormq:/sbin/nologin\n")},
		{"tmp/", 0o1777, 0, nil},
		{"usr/bin/mirrormq", 0o755, 0, program},
		{"usr/share/doc/mirrormq/copyright", 0o644, 0, license},
		{"var/lib/mirrormq/", 0o750, user, nil}, // A new volume inherits this owner and mode.
		link("usr/lib/mirrormq/bin/rabbitmqctl", "/usr/bin/mirrormq"),
		link("usr/lib/mirrormq/bin/rabbitmq-diagnostics", "/usr/bin/mirrormq"),
		link("usr/lib/mirrormq/bin/rabbitmq-queues", "/usr/bin/mirrormq"),
		link("usr/lib/mirrormq/bin/rabbitmq-streams", "/usr/bin/mirrormq"),
		link("usr/lib/mirrormq/bin/rabbitmq-plugins", "/usr/bin/mirrormq"),
		link("usr/lib/mirrormq/bin/rabbitmq-upgrade", "/usr/bin/mirrormq"),
	}), plainConfig(), nil
}

// layer returns an uncompressed layer with the entries, in their order.
func (r *release) layer(entries []layerEntry) ([]byte, error) {
	var layer bytes.Buffer
	archive := tar.NewWriter(&layer)
	for _, e := range entries {
		header := &tar.Header{Name: e.name, Mode: e.mode & 0o7777, Uid: e.owner, Gid: e.owner, ModTime: r.time}
		switch {
		case strings.HasSuffix(e.name, "/"):
			header.Typeflag = tar.TypeDir
		case e.mode&int64(fs.ModeSymlink) != 0:
			header.Typeflag, header.Linkname, e.content = tar.TypeSymlink, string(e.content), nil
		}
		if err := addToTar(archive, header, e.content); err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return layer.Bytes(), err
}

// tarDirectory writes the files below dir in the order of their names.
func (r *release) tarDirectory(w io.Writer, dir string) error {
	archive := tar.NewWriter(w)
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		return addToTar(archive, &tar.Header{Name: filepath.ToSlash(name), Mode: 0o644, ModTime: r.time}, content)
	})
	if err != nil {
		return err
	}
	return archive.Close()
}
