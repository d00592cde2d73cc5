package scratch

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestListensIgnoresErlang(t *testing.T) {
	for socket, want := range map[string]bool{
		"00000000:18EB 00000000:0000 0A": true,
		"0100007F:18EB 0100007F:9999 01": false,
		"00000000:1111 00000000:0000 0A": false,
		"00000000:6448 00000000:0000 0A": false,
	} {
		dir := t.TempDir()
		table := "  sl  local_address rem_address   st tx_queue\n   0: " + socket + " 00000000:00000000\n"
		if err := os.WriteFile(dir+"/tcp", []byte(table), 0o600); err != nil {
			t.Fatal(err)
		}

		err := exec.Command("sh", "-c", strings.ReplaceAll(listens[2], "/proc/net", dir)).Run()
		if (err == nil) != want {
			t.Errorf("with the socket %s: got %v, want success: %t", socket, err, want)
		}
	}
}

func TestHasKeys(t *testing.T) {
	const cli = "#!/bin/sh\n[ \"$REDISCLI_AUTH\" = \"$WANTED\" ] && printf \"$INFO\" || echo NOAUTH\n"
	const loaded = `INFO=\nloading:0\r\nasync_loading:0\r\n\r\ndb0:keys=1,expires=0\r\n`

	dir := t.TempDir()
	if err := os.WriteFile(dir+"/valkey-cli", []byte(cli), 0o700); err != nil {
		t.Fatal(err)
	}

	for env, want := range map[string]bool{
		loaded:                                   true,
		loaded + " WANTED=pw VALKEY_PASSWORD=pw": true,
		loaded + " WANTED=pw":                    false,
		`INFO=\nloading:0\r\nasync_loading:0\r\n`:               false,
		`INFO=\nloading:1\r\nasync_loading:0\r\ndb0:keys=1\r\n`: false,
	} {
		sh := exec.Command(hasKeys[0], hasKeys[1:]...)
		sh.Env = append(strings.Fields(env), "PATH="+dir)
		if err := sh.Run(); (err == nil) != want {
			t.Errorf("with %s: got %v, want success: %t", env, err, want)
		}
	}
}
