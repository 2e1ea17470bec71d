package main

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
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

// The broker listens on all of the container's interfaces. The container's network controls access.
const imageConfiguration = `data: /var/lib/mirrormq
amqp: 0.0.0.0:5672
http: 0.0.0.0:15672
prometheus: 0.0.0.0:15692
`

// image builds one multi-architecture image, as a tar of an OCI layout that skopeo, podman and
// others can read.
func image(r *release, out string) ([]string, error) {
	index := v1.ImageIndex(mutate.IndexMediaType(empty.Index, types.OCIImageIndex))
	for _, p := range r.programs {
		if p.system != "linux" {
			continue
		}
		img, err := r.imageFor(p)
		if err != nil {
			return nil, err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: p.system, Architecture: p.processor}},
		})
	}
	dir := filepath.Join(r.work, "image")
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return nil, err
	}
	err = path.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": r.tag(), "io.containerd.image.name": imageName + ":" + r.tag(),
	}))
	if err != nil {
		return nil, err
	}
	return save(out, "mirrormq_"+r.version+"_image.tar", func(w io.Writer) error { return r.tarDirectory(w, dir) })
}

// tag returns the version as a valid image tag.
func (r *release) tag() string { return strings.ReplaceAll(r.version, "+", "-") }

func (r *release) imageFor(p program) (v1.Image, error) {
	content, err := r.layer(p)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil },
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
	r.configure(config, p)
	return mutate.ConfigFile(img, config)
}

// configure sets how a container runs the program.
func (r *release) configure(config *v1.ConfigFile, p program) {
	config.OS, config.Architecture, config.Created = p.system, p.processor, v1.Time{Time: r.time}
	config.Config = v1.Config{
		User: "65532:65532", WorkingDir: "/var/lib/mirrormq",
		Entrypoint: []string{"/usr/bin/mirrormq"}, Cmd: []string{"serve"},
		Env:          []string{"PATH=/usr/bin:/usr/lib/mirrormq/bin", "MIRRORMQ_CONFIG=/etc/mirrormq/mirrormq.yaml"},
		Volumes:      map[string]struct{}{"/var/lib/mirrormq": {}},
		ExposedPorts: map[string]struct{}{"5672/tcp": {}, "15672/tcp": {}, "15692/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title": "MirrorMQ", "org.opencontainers.image.description": summary,
			"org.opencontainers.image.version": r.version, "org.opencontainers.image.revision": r.revision,
			"org.opencontainers.image.created": r.time.Format("2006-01-02T15:04:05Z"), "org.opencontainers.image.licenses": license,
			"org.opencontainers.image.source": homepage, "org.opencontainers.image.url": homepage,
		},
	}
}

// layer returns an uncompressed layer with the program and the system files that it needs.
func (r *release) layer(p program) ([]byte, error) {
	program, err := os.ReadFile(p.path)
	if err != nil {
		return nil, err
	}
	license, err := os.ReadFile(r.source("LICENSE"))
	if err != nil {
		return nil, err
	}
	var layer bytes.Buffer
	archive := tar.NewWriter(&layer)
	for _, f := range []struct {
		name    string
		mode    int64
		owner   int
		content []byte
	}{
		{"etc/", 0o755, 0, nil},
		{"etc/group", 0o644, 0, []byte("root:x:0:\nmirrormq:x:65532:\n")},
		{"etc/mirrormq/", 0o755, 0, nil},
		{"etc/mirrormq/mirrormq.yaml", 0o644, 0, []byte(imageConfiguration)},
		{"etc/passwd", 0o644, 0, []byte("root:x:0:0:root:/:/sbin/nologin\nmirrormq:x:65532:65532:MirrorMQ:/var/lib/mirrormq:/sbin/nologin\n")},
		{"tmp/", 0o1777, 0, nil},
		{"usr/", 0o755, 0, nil},
		{"usr/bin/", 0o755, 0, nil},
		{"usr/bin/mirrormq", 0o755, 0, program},
		{"usr/lib/", 0o755, 0, nil},
		{"usr/lib/mirrormq/", 0o755, 0, nil},
		{"usr/lib/mirrormq/bin/", 0o755, 0, nil},
		{"usr/share/", 0o755, 0, nil},
		{"usr/share/doc/", 0o755, 0, nil},
		{"usr/share/doc/mirrormq/", 0o755, 0, nil},
		{"usr/share/doc/mirrormq/copyright", 0o644, 0, license},
		{"var/", 0o755, 0, nil},
		{"var/lib/", 0o755, 0, nil},
		{"var/lib/mirrormq/", 0o750, user, nil}, // A new volume inherits this owner and mode.
	} {
		header := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, ModTime: r.time}
		if strings.HasSuffix(f.name, "/") {
			header.Typeflag = tar.TypeDir
		}
		if err := addToTar(archive, header, f.content); err != nil {
			return nil, err
		}
	}
	for _, name := range []string{"rabbitmqctl", "rabbitmq-diagnostics"} {
		header := &tar.Header{Typeflag: tar.TypeSymlink, Name: "usr/lib/mirrormq/bin/" + name, Linkname: "/usr/bin/mirrormq", Mode: 0o777, ModTime: r.time}
		if err := addToTar(archive, header, nil); err != nil {
			return nil, err
		}
	}
	err = archive.Close()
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
