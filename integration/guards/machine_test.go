package guards

import (
	"bytes"
	"os/exec"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// unpack returns a directory with the files of an image, for programs that run on a machine, outside the swarm.
func (s *swarm) unpack(image string) (root string) {
	s.T.Helper()
	root = s.T.TempDir()
	s.must("tar", "--extract", "--file", imageFile(s.T, image), "--directory", root)
	s.must("chmod", "755", root)
	s.must("install", "-D", "/dev/null", root+"/dev/null")
	s.must("mkdir", "-p", root+"/proc")

	return root
}

func (s *swarm) must(program string, args ...string) {
	s.T.Helper()
	if out, err := lab.Command(program, nil, args...); err != nil {
		s.T.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
}

// inRoot is a script that runs a command in the directory $0, as the user $1, until standard input ends. The
// script is the first process of a namespace, so all the others end with it, even if the test is killed.
const inRoot = `mount --bind /dev/null "$0/dev/null"
mount -t proc proc "$0/proc"
user=$1
shift
chroot --userspec "$user" "$0" "$@" &
read -r _`

// serve runs a server on a machine until the test ends. Its files are in root, which unpack has returned.
func (s *swarm) serve(machine int, root, user string, command ...string) {
	s.T.Helper()
	args := []string{s.enter(machine), "unshare", "--mount", "--pid", "--fork", "sh", "-ec", inRoot, root, user}
	cmd := exec.Command("nsenter", append(args, command...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	input, err := cmd.StdinPipe()
	if err != nil {
		s.T.Fatal(err)
	}

	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		s.T.Fatal(err)
	}

	s.T.Cleanup(func() {
		input.Close()
		_ = cmd.Wait() // read fails at the end of its input
		if s.T.Failed() {
			s.T.Logf("%s on machine %d:\n%s", command, machine, output.Bytes()[max(0, output.Len()-1<<10):])
		}
	})
}

// closePort makes a machine's firewall reject a TCP port, except on loopback, as ufw does.
func (s *swarm) closePort(machine int, port string) {
	s.T.Helper()
	s.must("nsenter", s.enter(machine), skiptest.Program(s.T, "nft", "nftables"), `table inet wall {
		chain input {
			type filter hook input priority 0
			iif lo accept
			tcp dport `+port+` reject with tcp reset
		}
	}`)
}
