package datadir

import (
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// writtenFolders lists the folders that a broker writes to, each with the levels of folders that it has below it.
var writtenFolders = []struct {
	name   string
	levels int
}{{"log", 1}, {"streams", 2}, {shadowDirectory, 0}, {"standby", 0}}

// Folders returns the data directory, and each of its folders that the broker writes to. A folder comes before those
// below it. Any of them may be another file system, or a link to one. The cost grows with the number of streams.
func (d Directory) Folders() []string {
	all := []string{d.Path}
	for _, folder := range writtenFolders {
		if _, err := d.Files.Stat(d.pathOf(folder.name)); err == nil {
			all = d.appendFolders(all, d.pathOf(folder.name), folder.levels)
		}
	}
	return all
}

func (d Directory) appendFolders(all []string, dir string, levels int) []string {
	all = append(all, dir)
	if levels == 0 {
		return all
	}
	entries, _ := d.Files.ReadDir(dir) // The folder may have been removed meanwhile.
	for _, e := range entries {
		if files.IsFolder(d.Files, dir, e) {
			all = d.appendFolders(all, filepath.Join(dir, e.Name()), levels-1)
		}
	}
	return all
}
