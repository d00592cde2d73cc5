package runtimes

import (
	"errors"
	"os"
	"strings"
	"testing"
)

const (
	// high is outside of an account's range of IDs.
	high = 1000680000
	// team is a supplementary group of the nodes' accounts.
	team = 4321

	ownDir = "the account's own directory must stay usable, as it is without a range"
)

// rangeProbes are what an account's range of IDs or its umask could break. Only these also run on the kind ranged.
var rangeProbes = []probe{
	{name: "high owners of a file, of chown and of a tmpfs", want: "content; written",
		run: run("--tmpfs /data:uid=70000,gid=70000 {high} read:/stray write:/data/a chown:/data/a:1516583083")},
	{name: "high user with a volume and a secret",
		want: "user 1000680000 1000680000 1000680000, group 0 0 0; content; written; content; opened",
		run: service("--user 1000680000 --group 70000 --mount src=VOLUME,dst=/home " +
			"--secret src=SECRET,target=a,uid=1000680000,mode=0400 {high} " +
			"ids read:/home/a write:/home/b read:/run/secrets/a icmp")},
	{name: "high PUID", want: "1000680000:1000680000 700; written",
		run: run("-e PUID=1000680000 -v VOLUME:/data {probe} mkdir:/data/a chown:/data/a:1000680000 " +
			"become:1000680000 owner:/data/a write:/data/a/b")},
	{name: "bind mount on the directory of the image's user",
		want: "access: permission denied; write: permission denied",
		run:  run("-v HOSTDIR:/store {nobody} access:/store write:/store/a"),
		differs: map[kind]difference{
			ranged: {"written", ownDir}, emulated: {"written", oneUser}, gvisor: {"written", oneOwner},
		}},
	{name: "bind mount of a supplementary group", want: "content", run: readAsTeam},
	{name: "ICMP socket of a task's user", want: "opened", run: service("--user 1000:1000 {probe} icmp")},
	{name: "modes of new mounts", want: "755; 755; 1777", run: newModes},
}

func readAsTeam(t *testing.T, n node) string {
	dir := n.MountDir(t)
	if err := errors.Join(os.Chown(put(t, dir, "a", "content"), 1234, team), os.Chmod(dir+"/a", 0o640),
		os.Chown(dir, 1234, team), os.Chmod(dir, 0o750)); err != nil {
		t.Fatal(err)
	}
	return n.start(t, "-v "+dir+":/data:ro {probe} read:/data/a").result()
}

// newModes returns the modes of the directories that the engine makes for mounts.
func newModes(t *testing.T, n node) string {
	line := n.fill(t, "--init --user 1000 -v VOLUME:/a -v HOSTDIR/new:/b --mount dst=/c,volume-opt=type=tmpfs,"+
		"volume-opt=device=tmpfs {probe} owner:/a owner:/b owner:/c")
	modes := strings.Split(n.start(t, line).result(), "; ")
	for i, m := range modes {
		_, modes[i], _ = strings.Cut(m, " ")
	}
	return strings.Join(modes, "; ")
}
