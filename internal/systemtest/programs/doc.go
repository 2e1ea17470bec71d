// Package programs tests the programs of docs/first-program.md against a real broker. It takes their
// source and their commands from the page, so the page can't differ from the tested code.
//
// Run it with make first-programs. As root on Debian it installs missing languages and libraries;
// otherwise it skips those languages and says why. With CI=true it fails instead.
package programs
