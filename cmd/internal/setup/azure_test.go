package setup

import (
	"path"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
)

func TestAzureCard(t *testing.T) {
	const secret = "sv=1&sig=hunter2"
	for login, want := range map[string]string{
		"key_file: FILE":                  "FILE /etc/steward/credentials/azure-key\n",
		"sas_token_file: FILE":            "FILE /etc/steward/credentials/azure-sas-token\n",
		"identity: managed, client_id: c": "the managed identity",
	} {
		script, was := cardOf(t, Card{}, "store: az://backups/prod\nencryption: {none: true}\n"+
			"azure: {account: '123', endpoint: 'https://a.example', "+login+"}", secret)
		if !strings.Contains(script, want) || strings.Contains(script, "hunter2") || strings.Contains(script, "S3") ||
			strings.Contains(script, "other settings") {
			t.Errorf("want %q, and neither the secret nor S3:\n%s", want, script)
		}
		files, err := ReadCard([]byte(script))
		must(t, err)
		got, err := config.ResolveText("card", files[0].Content)
		must(t, err)
		if was.Azure.KeyFile, was.Azure.SASTokenFile = "", ""; got.Azure != was.Azure {
			t.Errorf("the card has %+v, want %+v", got.Azure, was.Azure)
		}
	}
}

// TestAzureFiles changes a master from S3 to a token in Azure.
func TestAzureFiles(t *testing.T) {
	files, err := Files(Answers{Store: "az://backups", Cluster: "main", Azure: &AzureLogin{
		Azure: config.Azure{Account: "prod", SASTokenFile: "/root/token"}, Secret: new("sig=a&sv=1"),
	}}, []byte("store: s3://b\ns3: {region: r}\nazure: {identity: managed}\n"))
	must(t, err)
	content := map[string]string{}
	for _, f := range files {
		content[f.Path] = string(f.Content)
		if strings.Contains(content[f.Path], "sig=") && !f.Secret {
			t.Errorf("%s would be shown", f.Path)
		}
	}
	token := path.Join(credentialsDir, config.AzureTokenCredential)
	key, isSetAside := content[path.Join(credentialsDir, config.AzureKeyCredential)]
	if content[token] != "sig=a&sv=1\n" || key != "" || !isSetAside ||
		!strings.HasPrefix(content[config.DefaultPath], "store: az://backups\nazure: {account: prod}\n") ||
		content[serviceDropIn]+content[kitDropIn] != "" {
		t.Errorf("got the files %q", content)
	}
}
