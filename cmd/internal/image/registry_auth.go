package image

import (
	"fmt"
	"os"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/config"
	"github.com/docker/docker/api/types/registry"
)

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
	return registry.EncodeAuthConfig(registry.AuthConfig{
		Username: auth.Username, Password: auth.Password, Auth: auth.Auth, ServerAddress: auth.ServerAddress,
		IdentityToken: auth.IdentityToken, RegistryToken: auth.RegistryToken,
	})
}
