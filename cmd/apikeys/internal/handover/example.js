// SPDX-License-Identifier: MPL-2.0

// quoted writes a text for a shell. Double quotes also work on Windows, but only for plain text.
const quoted = (text) => (/["$`\\!]/.test(text) ? `'${text.replaceAll("'", "'\\''")}'` : `"${text}"`);

// examples returns a request with the key in each language. The provider's settings are in place: the
// url, and the header with its scheme, or else the parameter.
export function examples(key, place) {
  let url = place.url;
  let value = place.scheme ? `${place.scheme} ${key}` : key;
  if (place.scheme === "Basic") value = `Basic ${btoa(`${key}:`)}`;
  if (!place.header) url += `${url.includes("?") ? "&" : "?"}${encodeURIComponent(place.parameter)}=${encodeURIComponent(key)}`;
  const headers = place.header ? `{"${place.header}": ${JSON.stringify(value)}}` : "{}";
  const options = (/[[\]{}]/.test(url) ? " -g" : "") + (place.header ? ` -H ${quoted(`${place.header}: ${value}`)}` : "");
  return {
    curl: `curl -i${options} ${quoted(url)}`,
    python: `from urllib.request import Request, urlopen

headers = ${headers}
with urlopen(Request(${JSON.stringify(url)}, headers=headers)) as response:
    print(response.status, response.read().decode())`,
    javascript: `const headers = ${headers};
fetch(${JSON.stringify(url)}, { headers })
  .then(async (response) => console.log(response.status, await response.text()));`,
  };
}
