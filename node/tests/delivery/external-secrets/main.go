// Calls the Vault provider of External Secrets Operator as its controllers do, without Kubernetes. It reads one request
// as JSON from standard input, and prints the result as JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"

	esv1 "github.com/external-secrets/external-secrets/apis/externalsecrets/v1"
	"github.com/external-secrets/external-secrets/apis/externalsecrets/v1alpha1"
	"github.com/external-secrets/external-secrets/pkg/provider/vault"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

type request struct {
	Store esv1.SecretStore
	// The contents of every Kubernetes Secret: those that the store refers to, and the one to push.
	Secret    map[string]string
	Operation string
	Ref       esv1.ExternalSecretDataRemoteRef
	Find      esv1.ExternalSecretFind
	Match     v1alpha1.PushSecretMatch
}

// kubernetes has one Secret, under any name.
type kubernetes struct {
	client.Client
	secret *corev1.Secret
}

func (k kubernetes) Get(_ context.Context, _ client.ObjectKey, object client.Object, _ ...client.GetOption) error {
	k.secret.DeepCopyInto(object.(*corev1.Secret))
	return nil
}

func asText(values map[string][]byte, err error) (any, error) {
	texts := map[string]string{}
	for key, value := range values {
		texts[key] = string(value)
	}
	return texts, err
}

func (r request) run(ctx context.Context) (result any, err error) {
	secret := &corev1.Secret{Data: map[string][]byte{}}
	for key, value := range r.Secret {
		secret.Data[key] = []byte(value)
	}
	provider := vault.Provider{NewVaultClient: vault.NewVaultClient}
	store, err := provider.NewClient(ctx, &r.Store, kubernetes{secret: secret}, "default")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close(ctx)) }()
	if _, err := store.Validate(); err != nil {
		return nil, err
	}
	switch r.Operation {
	case "get":
		value, err := store.GetSecret(ctx, r.Ref)
		if errors.Is(err, esv1.NoSecretErr) {
			return nil, nil
		}
		return string(value), err
	case "extract":
		return asText(store.GetSecretMap(ctx, r.Ref))
	case "find":
		return asText(store.GetAllSecrets(ctx, r.Find))
	case "push":
		return nil, store.PushSecret(ctx, secret, v1alpha1.PushSecretData{Match: r.Match})
	case "delete":
		return nil, store.DeleteSecret(ctx, r.Match.RemoteRef)
	}
	return nil, fmt.Errorf("unknown operation %q", r.Operation)
}

func main() {
	var r request
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&r); err != nil {
		log.Fatal(err)
	}
	result, err := r.run(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}
