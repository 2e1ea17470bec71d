package machine

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/procfs"
)

// throttleLimit returns the lowest memory.high of the process's control group and its ancestors. Package memlimit reads
// only memory.max. The argument is the directory of the file system proc.
func throttleLimit(proc string) (uint64, error) {
	dirs, err := groupDirectories(proc, "")
	if err != nil {
		return 0, err
	}
	var limits []uint64
	for _, dir := range dirs {
		text, _ := os.ReadFile(filepath.Join(dir, "memory.high")) // A missing file sets no limit, and neither does "max".
		if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 63); err == nil {
			limits = append(limits, n)
		}
	}
	if len(limits) == 0 {
		return 0, memlimit.ErrNoLimit
	}
	return slices.Min(limits), nil
}

// groupDirectories returns the directories of the process's control group, and of its ancestors that are mounted. The
// controller selects a hierarchy of cgroup v1, and "" selects cgroup v2.
func groupDirectories(proc, controller string) (dirs []string, _ error) {
	system, err := procfs.NewFS(proc)
	if err != nil {
		return nil, err
	}
	self, err := system.Self()
	if err != nil {
		return nil, err
	}
	groups, err := self.Cgroups()
	own := slices.IndexFunc(groups, func(g procfs.Cgroup) bool {
		return (controller == "" && g.HierarchyID == 0) || slices.Contains(g.Controllers, controller)
	})
	if own < 0 {
		return nil, err
	}
	mounts, err := self.MountInfo()
	for _, m := range mounts {
		below, unrelated := filepath.Rel(m.Root, groups[own].Path)
		_, hasController := m.SuperOptions[controller]
		isHierarchy := (controller == "" && m.FSType == "cgroup2") || (m.FSType == "cgroup" && hasController)
		if !isHierarchy || unrelated != nil || !filepath.IsLocal(below) {
			continue
		}
		for ; below != "."; below = filepath.Dir(below) {
			dirs = append(dirs, filepath.Join(m.MountPoint, below))
		}
		dirs = append(dirs, m.MountPoint)
	}
	return dirs, err
}
