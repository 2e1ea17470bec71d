//go:build !linux

package launch

import "os/exec"

func endWithParent(*exec.Cmd) {}
