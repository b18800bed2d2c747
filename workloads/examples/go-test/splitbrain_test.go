//go:build splitbrain

package main

import (
	"flag"
	"os"
	"os/exec"
	"testing"
)

func TestSurvivesFaults(t *testing.T) {
	hasCount := false
	flag.Visit(func(f *flag.Flag) { hasCount = hasCount || f.Name == "test.count" })
	if _, hasDeadline := t.Deadline(); hasDeadline || !hasCount {
		t.Fatal("run this test with -count=1 -timeout=0")
	}

	// The results refer to this program, so it must outlive the test.
	run(t, "go", "build", "-o", ".bin/kv", ".")
	run(t, "splitbrain", "run", "splitbrain.yaml", "--set", "program=.bin/kv")
}

func run(t *testing.T, name string, args ...string) {
	command := exec.Command(name, args...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	if err := command.Run(); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}
