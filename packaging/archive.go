package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// file is one file of an archive.
type file struct {
	name, source string
	mode         os.FileMode
}

// archives builds a .tar.gz for each platform, or a .zip for Windows. Each has one top-level
// directory.
func archives(r *release, out string) (names []string, err error) {
	for _, p := range r.programs {
		files, err := r.archived(p)
		if err != nil {
			return nil, err
		}
		pack, extension := r.tar, ".tar.gz"
		if p.system == "windows" {
			pack, extension = r.zip, ".zip"
		}
		made, err := save(out, r.name(p)+extension, func(w io.Writer) error { return pack(w, r.name(p), files) })
		if err != nil {
			return nil, err
		}
		names = append(names, made...)
	}
	return names, nil
}

// archived returns an archive's files: the program, the manual and, for Linux, the systemd unit.
func (r *release) archived(p program) ([]file, error) {
	binary := "mirrormq"
	if p.system == "windows" {
		binary += ".exe"
	}
	files, err := r.manual()
	if err != nil {
		return nil, err
	}
	files = append(files, file{binary, p.path, 0o755}, file{"LICENSE", r.source("LICENSE"), 0o644})
	if p.system == "linux" {
		files = append(files, file{"mirrormq.service", r.source(unitFile), 0o644})
	}
	slices.SortFunc(files, func(a, b file) int { return strings.Compare(a.name, b.name) })
	return files, nil
}

// manual returns the manual and the files that it links to. They keep their paths, so that the links work.
func (r *release) manual() (files []file, _ error) {
	for _, pattern := range []string{
		"README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs/*.*", "docs/*/*.*",
		"packaging/monitoring/*.*", "packaging/kubernetes/*.*", "packaging/chart/*.*", "packaging/chart/templates/*.*",
	} {
		names, err := fs.Glob(os.DirFS(r.source(".")), pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			files = append(files, file{name, r.source(name), 0o644})
		}
	}
	return files, nil
}

func (r *release) tar(w io.Writer, dir string, files []file) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, f := range files {
		content, err := os.ReadFile(f.source)
		if err != nil {
			return err
		}
		if err := addToTar(archive, &tar.Header{Name: dir + "/" + f.name, Mode: int64(f.mode), ModTime: r.time}, content); err != nil {
			return err
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return compressed.Close()
}

func addToTar(archive *tar.Writer, header *tar.Header, content []byte) error {
	header.Size = int64(len(content))
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err := archive.Write(content)
	return err
}

func (r *release) zip(w io.Writer, dir string, files []file) error {
	archive := zip.NewWriter(w)
	for _, f := range files {
		content, err := os.ReadFile(f.source)
		if err != nil {
			return err
		}
		header := &zip.FileHeader{Name: dir + "/" + f.name, Method: zip.Deflate, Modified: r.time}
		header.SetMode(f.mode)
		entry, err := archive.CreateHeader(header)
		if err != nil {
			return err
		}
		if _, err := entry.Write(content); err != nil {
			return err
		}
	}
	return archive.Close()
}
