// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"regexp"
	"strings"
)

// usual has the usual names of columns, folded, in the languages that users have needed so
// far. The first one that a file has is used: exact names come first, and those that may
// mean something else come last.
var usual = map[string][]string{
	FieldName: words(`name customername customer clientname client consumername consumerusername consumer username companyname company accountname account
		partnername partner organisation organization tenantname tenant user appname app application apikeyname keyname label
		kundenname kunde firmenname firma unternehmen mandant benutzername benutzer nutzer anwendung
		nomduclient nomclient nom client raisonsociale societe entreprise compte utilisateur application
		nombredelcliente nombrecliente nombre cliente razonsocial empresa compania cuenta usuario organizacion socio
		nomecliente nomedocliente nome ragionesociale azienda societa utente conta
		klantnaam klant naam bedrijfsnaam bedrijf gebruiker relatie kundenavn navn firmanavn virksomhed bedrift
		kundnamn kund namn foretagsnamn foretag nazwaklienta klient nazwa asiakas nimi yritys zakaznik
		` + numberWords),
	FieldKey: words(`apikeyvalue apikey keyvalue xapikey apitoken accesstoken bearertoken authtoken consumerkey primaryapikey primarykey apikey1 key1 key token apisecret secret credential
		apischlussel apischluessel primarschlussel primaerschluessel schlussel1 schluessel1 schlussel schluessel zugangsschlussel zugangsschluessel zugriffsschlussel zugangstoken geheimnis
		cledapi cleapi clefdapi clefapi cleprimaire cle1 cle clef jetondapi jetonapi jetondacces jeton
		clavedelaapi clavedeapi claveapi llavedeapi llaveapi claveprimaria clave1 clave llave secreto
		chiaveapi chiavedellapi chiaveprimaria chiave segreto chavedaapi chavedeapi chaveapi chave segredo
		apisleutel toegangssleutel sleutel apinogle apinoegle nogle noegle apinokkel nokkel apinyckel nyckel kluczapi klucz apiavain avain apiklic klic
		value`),
	FieldDigest: words(`sha256 keysha256 apikeysha256 tokensha256 sha256hash hashsha256 keydigest digest keyhash apikeyhash hashedkey tokenhash hash hashwert empreinte`),
	FieldSecond: words(`secondkey secondarykey secondaryapikey secondapikey key2 apikey2 previouskey oldkey
		sekundarschlussel sekundaerschluessel zweitschlussel zweiterschlussel schlussel2 schluessel2 clesecondaire cle2 clavesecundaria clave2 chiavesecondaria chiave2 chave2 sleutel2 nogle2 nyckel2`),
	FieldRole: {"role"},
	FieldCreated: words(`created createdat createddate datecreated createdtime creationdate creationtime createdon issuedat issuedate
		erstellt erstelltam erstellungsdatum angelegt angelegtam anlagedatum creele datedecreation datecreation creadoel creado fechadecreacion fechacreacion
		datadicreazione datacreazione datadecriacao criadoem aangemaaktop aangemaakt aanmaakdatum oprettet opprettet skapad`),
	FieldExpires: words(`expires expiresat expireson expirydate expiry expirationdate expiration expiretime expiresdate validuntil validto validthrough
		gultigbis gueltigbis ablaufdatum ablauf expirele datedexpiration dateexpiration valablejusquau fechadecaducidad caducidad fechadevencimiento validohasta
		scadenza datadiscadenza validade geldigtot vervaldatum udlober udlobsdato gyldigtil utloper utlopsdato giltigtill ttl`),
	FieldEnabled: words(`enabled active isactive isenabled aktiv aktiviert actif activo attivo ativo actief`),
	FieldDisabled: words(`disabled isdisabled disabledat disabledon revoked isrevoked revokedat revokedon blocked isblocked blockedat blockedon
		suspended issuspended suspendedat suspendedon
		deleted isdeleted deletedat deletedon deactivated isdeactivated deactivatedat deactivatedon inactive isinactive inactivesince banned isbanned bannedat
		deaktiviert deaktiviertam deaktiviertseit gesperrt gesperrtam gesperrtseit geloscht geloschtam geloescht geloeschtam inaktiv inaktivseit
		widerrufen widerrufenam
		desactive desactivele bloque bloquele inactif supprime supprimele suspendu revoque desactivado bloqueado inactivo eliminado suspendido revocado
		disattivato bloccato inattivo eliminato sospeso revocato desativado inativo excluido suspenso revogado geblokkeerd inactief verwijderd
		sparret sperret slettet sparrad raderad`),
	FieldContact: words(`contact contactemail email emailaddress mail mailaddress kontakt ansprechpartner emailadresse mailadresse courriel adresseemail adressemail
		correo correoelectronico contacto contatto contato contactpersoon epost epostadress epostadresse kontaktperson`),
	FieldScopes: words(`scopes scope permissions berechtigungen rechte autorisations permisos permessi permissoes rechten`),
}

// numberWords are the usual names of columns with the number of a customer.
const numberWords = `customerid customernumber customerno custno clientid consumerid customid accountid tenantid id
	kundennummer kundennr kdnr kundenid numeroclient numeroduclient nclient codeclient idclient
	numerodecliente numerocliente codigodecliente codigocliente codicecliente idcliente klantnummer klantnr klantid
	kundenummer kundenr kundeid kundnummer kundnr numerklienta`

var numberColumns = words(numberWords)

// ambiguousColumns have a key in tables that people make. Within a customer, they also have attributes, or the id and the
// secret of an OAuth client.
var ambiguousColumns = words(`value consumerkey secret`)

// statusColumns are usual names of columns that may say who is blocked. They are not read
// without a word of the user, because such a column can also have another meaning.
var statusColumns = words(`status state keystatus apikeystatus accountstatus customerstatus clientstatus zustand kundenstatus kontostatus statut etat estado stato situacao tilstand tila stan
	valid isvalid gultig gueltig vertragsstatus contractstatus`)

// endColumns are usual names of columns that may say when a key ends, or something else.
var endColumns = words(`end enddate endsat endson enddatum vertragsende contractend contractenddate`)

// blockedColumns matches other columns that may say who is blocked, and aboutBlocked those that only
// say something about it, such as revoked_by. Columns such as cancelled_at are among them, because
// the customer may have paid until later.
var (
	blockedColumns = regexp.MustCompile(`expired|closed|paused|abgelaufen|pausiert|revoked|revocation|disabled|deleted|deletion|blocked|suspended|suspension|deactivat|inactiv|banned|locked|` +
		`terminated|termination|cancell?ed|cancell?ation|archived|` +
		`sperr|gelosch|geloesch|loschdat|loeschdat|deaktiv|inaktiv|widerruf|gekund|gekuend|kundigung|kuendigung|archiviert|` +
		`bloque|desactiv|desativ|disattiv|supprim|resili|eliminad|geblokk`)
	aboutBlocked = regexp.MustCompile(`(by|reason|comment|note|grund|von|durch|motif|motivo)$`)
)

// What a column says of a customer who is enabled or not, as plainLetters returns it. The
// answers yes and no depend on the name of the column, and the other words do not.
var (
	yesWords     = words(`true yes y 1 1.0 -1 on t x ✓ ✔ ☑ ✅ wahr ja j vrai oui verdadero si vero waar sand sandt verdadeiro sim tak`)
	noWords      = words(`false no n 0 0.0 off f ✗ ✘ ☐ ❌ never falsch nein nie faux non jamais falso nunca onwaar nee falsk nej nei nao`)
	activeWords  = words(`active enabled approved aktiv aktiviert actif active activo attivo actief ativo`)
	blockedWords = words(`inactive disabled deactivated suspended blocked revoked deleted banned locked closed terminated cancelled canceled
		inaktiv deaktiviert gesperrt geloscht geloescht widerrufen inactif desactive supprime suspendu bloque inactivo desactivado suspendido
		bloqueado eliminado
		inattivo disattivato sospeso bloccato inactief geblokkeerd verwijderd inativo desativado suspenso sparret sperret slettet sparrad raderad`)
	nothingWords = words(`null (null) <null> \n none nil nan nat n/a na infinity - – —`)
	// endlessWords stand for the end of a key that has none.
	endlessWords = words(`-1 0 never nie jamais nunca unbegrenzt unbefristet unlimited`)
)

func words(text string) []string { return strings.Fields(text) }
