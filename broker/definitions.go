package broker

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// readDefinitions reads c.LoadDefinitions. If that path is a directory, its JSON files are merged.
func (c Config) readDefinitions() (definitions.StartupConfig, error) {
	f, hash := definitions.StartupConfig{Path: c.LoadDefinitions, File: &definitions.File{}}, sha256.New()
	paths, err := definitionFiles(f.Path)
	if err != nil {
		return f, fmt.Errorf("%w: %w", ErrDefinitions, err)
	}
	for _, path := range paths {
		text, err := savedtext.ReadFile(path, httpserver.MaxDefinitions)
		if err != nil {
			return f, fmt.Errorf("%w: %w", ErrDefinitions, err)
		}
		hash.Write(text)
		part, err := httpserver.ReadDefinitions(text)
		if err != nil {
			return f, fmt.Errorf("%w: %s: %w", ErrDefinitions, path, err)
		}
		if path == f.Path {
			f.File = part
		} else {
			f.File.Append(filepath.Base(path), part)
		}
	}
	f.Hash = fmt.Sprintf("%x", hash.Sum(nil))
	return f, nil
}

// definitionFiles returns the path itself, or the JSON files in it if it is a directory.
func definitionFiles(path string) (files []string, _ error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, nil // If Stat failed, the caller gets the error when it reads the file.
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".json") && e.Name()[0] != '.' {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s is a directory without .json files", path)
	}
	return files, nil
}
