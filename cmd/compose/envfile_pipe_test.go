//go:build linux

package compose

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// With --env-file <(COMMAND), as in the guide to secrets, the file is a pipe, which can be read only once.
func TestSecretFromPipe(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	fmt.Fprintln(write, "DB_PASSWORD='pa$$ word'")
	write.Close()
	const file = "services: {db: {image: x, secrets: [p]}}\nsecrets: {p: {environment: DB_PASSWORD}}"
	stack, err := Load(t.Context(), Source{
		Stack: "shop", Files: []string{stdin}, Stdin: strings.NewReader(file),
		EnvFiles: []string{fmt.Sprint("/dev/fd/", read.Fd())},
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(stack.Secrets) != 1 || string(stack.Secrets[0].Spec.Data) != "pa$$ word" {
		t.Errorf("the secrets are %+v", stack.Secrets)
	}
}
