package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"conclave.example/cases"
	apiutil "github.com/cert-manager/cert-manager/pkg/api/util"
	acme "github.com/cert-manager/cert-manager/pkg/apis/acme/v1"
	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	meta "github.com/cert-manager/cert-manager/pkg/apis/meta/v1"
	"github.com/cert-manager/cert-manager/pkg/util/pki"
	"github.com/cert-manager/cert-manager/test/unit/gen"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	authentication "k8s.io/api/authentication/v1"
	kubernetes "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clients "k8s.io/client-go/testing"
)

const verified = "VaultVerified"

func serverRoots() []byte {
	roots, err := os.ReadFile(setting("CONJUR_CERT_FILE"))
	if err != nil {
		panic(err)
	}
	return roots
}

// An issuer by a profile of the CA `internal`.
func vaultAt(url, profile string, login gen.IssuerModifier) gen.IssuerModifier {
	return func(issuer certmanager.GenericIssuer) {
		gen.SetIssuerVault(certmanager.VaultIssuer{
			Server: url, Path: "internal/sign/" + profile, Namespace: setting("CONJUR_ACCOUNT"), CABundle: serverRoots(),
		})(issuer)
		login(issuer)
	}
}

func vault(login gen.IssuerModifier) gen.IssuerModifier {
	return vaultAt(setting("CONJUR_APPLIANCE_URL"), "web", login)
}

func appRole(secret string) gen.IssuerModifier {
	return gen.SetIssuerVaultAppRoleAuth("key", secret, setting("WEB_LOGIN"), "")
}

// The tokens of service accounts, which an API server signs.
func (c *cluster) answerTokenRequests() {
	answer := func(action clients.Action) (bool, runtime.Object, error) {
		create := action.(clients.CreateActionImpl)
		if create.GetSubresource() != "token" {
			return false, nil, nil
		}
		request := create.GetObject().(*authentication.TokenRequest).DeepCopy()
		key, err := pki.DecodePrivateKeyBytes([]byte(setting("KUBERNETES_KEY")))
		if err != nil {
			return true, nil, err
		}
		options := (&jose.SignerOptions{}).WithType("JWT").WithHeader("kid", "kubernetes")
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, options)
		if err != nil {
			return true, nil, err
		}
		claims := map[string]any{
			"iss": "https://kubernetes.default.svc", "aud": request.Spec.Audiences,
			"sub": fmt.Sprintf("system:serviceaccount:%s:%s", namespace, create.Name),
			"iat": time.Now().Unix(), "exp": time.Now().Add(10 * time.Minute).Unix(),
			"kubernetes.io": map[string]any{
				"namespace": namespace, "serviceaccount": map[string]any{"name": create.Name},
			},
		}
		request.Status.Token, err = jwt.Signed(signer).Claims(claims).Serialize()
		return true, request, err
	}
	c.FakeKubeClient().PrependReactor("create", "serviceaccounts", answer)
}

// The chain of a request that succeeded, the certificate first, and the root.
func (c *cluster) sign(name, issuer string, names ...gen.CSRModifier) ([]*x509.Certificate, error) {
	csr, _, err := gen.CSR(x509.ECDSA, names...)
	if err != nil {
		return nil, err
	}
	found, err := c.request(name, issuer, csr)
	if err != nil {
		return nil, err
	}
	if apiutil.CertificateRequestReadyReason(found) != certmanager.CertificateRequestReasonIssued {
		return nil, fmt.Errorf("request %s: %+v", name, found.Status.Conditions)
	}
	chain, err := pki.DecodeX509CertificateChainBytes(found.Status.Certificate)
	if err != nil {
		return nil, err
	}
	root, err := pki.DecodeX509CertificateBytes(found.Status.CA)
	if err != nil {
		return nil, err
	}
	if len(chain) != 2 || root.CheckSignatureFrom(root) != nil {
		return nil, fmt.Errorf("%d certificates below %s, which %s has signed", len(chain), root.Subject, root.Issuer)
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(root)
	between.AddCert(chain[1])
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageAny}
	_, err = chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, KeyUsages: usages})
	return append(chain, root), err
}

func (c *cluster) signName(name, issuer string) error {
	_, err := c.sign(name, issuer, gen.SetCSRDNSNames("a.corp.example"))
	return err
}

func (c *cluster) refusedIssuer(name, message string, modifier gen.IssuerModifier) error {
	condition, err := c.issuer(name, modifier)
	if err != nil {
		return err
	}
	if condition.Status != meta.ConditionFalse || !strings.Contains(condition.Message, message) {
		return fmt.Errorf("issuer %s: %+v", name, condition)
	}
	return nil
}

func (c *cluster) cases() []cases.Case {
	const roleIsReady = "issuer with a role and its secret is ready"
	return []cases.Case{
		cases.New(roleIsReady, func() error {
			return errors.Join(
				c.readyIssuer("role", verified, vault(appRole("web"))),
				c.refusedIssuer("wrong-secret", "invalid role or secret ID", vault(appRole("wrong"))),
			)
		}),
		cases.New("certificate comes with its issuer, and the root apart", c.signNames, roleIsReady),
		cases.New("service account is known by a token for this issuer alone", func() error {
			login := gen.SetIssuerVaultKubernetesAuthServiceAccount("issuer", setting("WEB_LOGIN"), "")
			return errors.Join(
				c.readyIssuer("service-account", verified, vault(login)),
				c.signName("by-service-account", "service-account"),
				c.refusedIssuer("other-audience", "invalid role or JWT", vault(login)),
			)
		}),
		cases.New("client certificate logs in", func() error {
			return errors.Join(
				c.readyIssuer("certificate", verified, vault(gen.SetIssuerVaultClientCertificateAuth("", "certificate"))),
				c.signName("by-certificate", "certificate"),
			)
		}),
		cases.New("token ends with its API key", c.replaceKey),
		cases.New("workload gets a certificate without a subject", c.signWorkload),
		cases.New("requests succeed while the root is replaced", c.replaceRoot, roleIsReady),
		cases.New("granted names need no challenge", c.orderGranted),
		cases.New("no request fails when the leader is killed", c.killLeader),
	}
}

func (c *cluster) signNames() error {
	names := []string{"a.corp.example", "b.corp.example"}
	chain, err := c.sign("names", "role", gen.SetCSRDNSNames(names...), gen.SetCSRIPAddressesFromStrings("10.1.2.3"))
	if err != nil {
		return err
	}
	leaf := chain[0]
	if !slices.Equal(leaf.DNSNames, names) || len(leaf.IPAddresses) != 1 || leaf.IPAddresses[0].String() != "10.1.2.3" {
		return fmt.Errorf("names: %v %v", leaf.DNSNames, leaf.IPAddresses)
	}
	return nil
}

func (c *cluster) signWorkload() error {
	const id = "spiffe://corp.example/app/web"
	login := vaultAt(setting("CONJUR_APPLIANCE_URL"), "workload", appRole("web"))
	if err := c.readyIssuer("workload", verified, login); err != nil {
		return err
	}
	chain, err := c.sign("workload", "workload", gen.SetCSRURIsFromStrings(id))
	if err != nil {
		return err
	}
	leaf := chain[0]
	for _, extension := range leaf.Extensions {
		if extension.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 17}) && !extension.Critical {
			return errors.New("the names are not critical")
		}
	}
	if leaf.Subject.String() != "" || len(leaf.URIs) != 1 || leaf.URIs[0].String() != id {
		return fmt.Errorf("subject %q, URIs %v", leaf.Subject, leaf.URIs)
	}
	return nil
}

// Does what an operator does.
func order(method, path string) error {
	request, err := http.NewRequest(method, setting("CONJUR_APPLIANCE_URL")+path, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", setting("ADMIN_AUTHORIZATION"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(serverRoots())
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", path, answer.Status)
	}
	return nil
}

func (c *cluster) replaceKey() error {
	if err := c.readyIssuer("token", verified, vault(gen.SetIssuerVaultTokenAuth("token", "db"))); err != nil {
		return err
	}
	if err := c.signName("by-token", "token"); err != nil {
		return err
	}
	if err := order(http.MethodPut, "/authn/"+setting("CONJUR_ACCOUNT")+"/api_key?role=host:app/db"); err != nil {
		return err
	}
	csr, _, err := gen.CSR(x509.ECDSA, gen.SetCSRDNSNames("a.corp.example"))
	if err != nil {
		return err
	}
	found, err := c.request("by-old-token", "token", csr)
	if err != nil {
		return err
	}
	condition := apiutil.GetCertificateRequestCondition(found, certmanager.CertificateRequestConditionReady)
	hasFailed := condition.Reason == certmanager.CertificateRequestReasonFailed
	if !hasFailed || !strings.Contains(condition.Message, "Code: 403") {
		return fmt.Errorf("the old token: %+v", condition)
	}
	return nil
}

func (c *cluster) replaceRoot() error {
	chain, err := c.sign("before-root", "role", gen.SetCSRDNSNames("a.corp.example"))
	if err != nil {
		return err
	}
	old := chain[2]
	if err := order(http.MethodPost, "/ca/"+setting("CONJUR_ACCOUNT")+"/root/rotate"); err != nil {
		return err
	}
	for number, end := 0, time.Now().Add(time.Minute); old.Equal(chain[2]); number++ {
		if time.Now().After(end) {
			return fmt.Errorf("%d certificates were signed, none under the new root", number)
		}
		chain, err = c.sign(fmt.Sprintf("new-root-%d", number), "role", gen.SetCSRDNSNames("a.corp.example"))
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) orderGranted() error {
	directory := "/acme/" + setting("CONJUR_ACCOUNT") + "/internal/plain/directory"
	err := c.readyIssuer("acme", "ACMEAccountRegistered", gen.SetIssuerACME(acme.ACMEIssuer{
		Server:     setting("CONJUR_APPLIANCE_URL") + directory,
		CABundle:   serverRoots(),
		Email:      "web@corp.example",
		PrivateKey: meta.SecretKeySelector{LocalObjectReference: meta.LocalObjectReference{Name: "account"}},
	}), gen.SetIssuerACMEEAB(setting("BINDING_ID"), "binding"))
	if err != nil {
		return err
	}
	names := []string{"a.corp.example", "b.corp.example"}
	csr, _, err := gen.CSR(x509.ECDSA, gen.SetCSRDNSNames(names...))
	if err != nil {
		return err
	}
	found, err := c.order("granted", "acme", csr, names...)
	if err != nil {
		return err
	}
	if found.Status.State != acme.Valid {
		return fmt.Errorf("the order: %+v", found.Status)
	}
	block, _ := pem.Decode(found.Status.Certificate)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return err
	}
	challenges, err := c.CMClient.AcmeV1().Challenges(namespace).List(background, kubernetes.ListOptions{})
	if err != nil {
		return err
	}
	if len(challenges.Items) != 0 || !slices.Equal(leaf.DNSNames, names) {
		return fmt.Errorf("%d challenges, names %v", len(challenges.Items), leaf.DNSNames)
	}
	return nil
}

// A node that `conclave dev` runs, and starts again when it ends.
type node struct {
	PID  int
	Part string
	URL  string
}

func nodes() (leader, standby node, err error) {
	text, err := os.ReadFile(filepath.Join(setting("CONCLAVE_DEV_DIR"), "nodes.json"))
	if err != nil {
		return
	}
	var all []node
	err = json.Unmarshal(text, &all)
	for _, one := range all {
		switch one.Part {
		case "leader":
			leader = one
		case "standby":
			standby = one
		}
	}
	if err == nil && (leader.PID == 0 || standby.PID == 0) {
		err = fmt.Errorf("no leader and standby: %s", text)
	}
	return
}

func (c *cluster) killLeader() error {
	leader, standby, err := nodes()
	if err != nil {
		return err
	}
	if err := c.readyIssuer("standby", verified, vaultAt(standby.URL, "web", appRole("web"))); err != nil {
		return err
	}
	const workers = 4
	var killed atomic.Bool
	var group sync.WaitGroup
	failures, signing := make(chan error, workers), make(chan struct{}, workers)
	for worker := range workers {
		group.Go(func() {
			for number, after := 0, 0; after < 2; number++ {
				if killed.Load() {
					after++
				}
				if err := c.signName(fmt.Sprintf("failover-%d-%d", worker, number), "standby"); err != nil {
					failures <- err
					return
				}
				if number == 0 {
					signing <- struct{}{}
				}
			}
		})
	}
	for range workers {
		select {
		case <-signing:
		case err := <-failures:
			return err
		}
	}
	err = syscall.Kill(leader.PID, syscall.SIGKILL)
	killed.Store(true)
	group.Wait()
	close(failures)
	for failure := range failures {
		err = errors.Join(err, failure)
	}
	return err
}
