package image

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// registryKey returns the key under which the docker command saves the credentials for a registry.
func registryKey(server string) string {
	switch host := credentials.ConvertToHostname(server); host {
	case "", "docker.io", "index.docker.io", "registry-1.docker.io":
		return dockerHub
	default:
		return host
	}
}

// LoginCommand is `login`.
func LoginCommand(p *command.Program) *cli.Command {
	var user string
	var fromStdin bool
	return &cli.Command{
		Name: "login", Usage: "Store a login for a registry", ArgsUsage: "[SERVER]",
		Description: "The default is Docker Hub. The node checks the login. The credentials are stored where the " +
			"docker command keeps them: in ~/.docker/config.json, or with the credential helper that is set there.",
		Flags: []cli.Flag{
			flags.String(&user, "username,u", "Username"),
			flags.Bool(&fromStdin, "password-stdin", "Read the password from standard input"),
		},
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}
			key := registryKey(c.Args().First())
			password, err := readLogin(c, p, &user, fromStdin)
			if err != nil {
				return err
			}
			answer, err := node.RegistryLogin(c.Context,
				registry.AuthConfig{Username: user, Password: password, ServerAddress: key})
			if err != nil {
				return err
			}
			login := types.AuthConfig{Username: user, Password: password, ServerAddress: key}
			if answer.IdentityToken != "" {
				login.Password, login.IdentityToken = "", answer.IdentityToken
			}
			if err := config.LoadDefaultConfigFile(os.Stderr).GetCredentialsStore(key).Store(login); err != nil {
				return fmt.Errorf("save the credentials: %w", err)
			}
			fmt.Fprintln(p.Out, answer.Status)
			return nil
		}),
	}
}

// maxPassword is the longest password. Encoded and with its names, it fits into the 64 KiB that a service's login has.
const maxPassword = 40 << 10

// readLogin returns the password, and asks for the user's name if there is none.
func readLogin(c *cli.Context, p *command.Program, user *string, fromStdin bool) (string, error) {
	if fromStdin {
		if *user == "" {
			return "", errors.New("--password-stdin needs --username")
		}
		data, err := io.ReadAll(io.LimitReader(p.In, maxPassword+1))
		if len(data) > maxPassword {
			return "", fmt.Errorf("the password on standard input has more than %d bytes", maxPassword)
		}
		if password := strings.TrimRight(string(data), "\r\n"); password != "" || err != nil {
			return password, err
		}
		return "", errors.New("there is no password on standard input")
	}
	if f := output.File(p.In); f == nil || !term.IsTerminal(f.Fd()) {
		return "", errors.New("there is no terminal to ask for the password: use --username and --password-stdin")
	}
	if *user == "" {
		fmt.Fprint(p.Err, "Username: ")
		line, err := bufio.NewReader(p.In).ReadString('\n')
		*user = strings.TrimSpace(line)
		if *user == "" {
			return "", errors.Join(errors.New("a username is needed"), err)
		}
	}
	password, err := p.ReadSecret(c.Context, "Password: ")
	if err == nil && password == "" {
		err = errors.New("a password is needed")
	}
	return password, err
}

// LogoutCommand is `logout`.
func LogoutCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "logout", Usage: "Forget the login for a registry", ArgsUsage: "[SERVER]",
		Description: "The default is Docker Hub.",
		Action: func(c *cli.Context) error {
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}
			key := registryKey(c.Args().First())
			if err := config.LoadDefaultConfigFile(os.Stderr).GetCredentialsStore(key).Erase(key); err != nil {
				return fmt.Errorf("remove the credentials for %s: %w", key, err)
			}
			fmt.Fprintln(p.Out, "Removed the login credentials for", key)
			return nil
		},
	}
}

// dockerHub is the key under which `docker login` saves the credentials for docker.io.
const dockerHub = "https://index.docker.io/v1/"

// RegistryAuth returns the credentials that `docker login` saved for an image's registry, encoded for Docker's API.
// Without a login they are empty.
func RegistryAuth(image string) (string, error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return "", fmt.Errorf("image %s: %w", image, err)
	}
	key := reference.Domain(named)
	if key == "docker.io" {
		key = dockerHub
	}
	file := config.LoadDefaultConfigFile(os.Stderr)
	auth, err := file.GetAuthConfig(key)
	if err != nil {
		return "", fmt.Errorf("credentials for %s: %w", key, err)
	}
	return registry.EncodeAuthConfig(apiLogin(auth))
}

// apiLogin converts a saved login to the type of Docker's API.
func apiLogin(saved types.AuthConfig) registry.AuthConfig {
	return registry.AuthConfig{
		Username: saved.Username, Password: saved.Password, Auth: saved.Auth, ServerAddress: saved.ServerAddress,
		IdentityToken: saved.IdentityToken, RegistryToken: saved.RegistryToken,
	}
}

// SavedLogin is RegistryAuth for a command that can do without a login. It returns "" if there is none, or if it cannot
// be read.
func SavedLogin(image string) string {
	encoded, err := RegistryAuth(image)
	if err != nil {
		return ""
	}
	login, err := registry.DecodeAuthConfig(encoded)
	if err != nil || cmp.Or(login.Password, login.Auth, login.IdentityToken, login.RegistryToken) == "" {
		return ""
	}
	return encoded
}
