"""A broker with a console, and an HTTP client that keeps cookies and submits forms like a browser without JavaScript."""

import base64
import contextlib
import http.client
import json
import re
import ssl
import tempfile
import urllib.parse
from collections.abc import Iterable, Iterator
from html.parser import HTMLParser
from http.cookies import SimpleCookie
from typing import Any, Self, TypeVar

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_port
from tests.harness.security.acls import add_logins

SECONDS_MAX = 60
WITHOUT_END = {"meta", "link", "input", "br"}
INLINE = {"a", "b", "code", "mark", "small", "span", "time"}

AnyBroker = TypeVar("AnyBroker", bound=Broker)
Attributes = Iterable[tuple[str, str | None]]
Headers = dict[str, str]


def add_console(node: AnyBroker) -> AnyBroker:
    """Gives a broker or a node of a cluster its own HTTP port, `node.http_port`."""
    node.http_port = reserve_port()
    node.extra = {"yeoul.http.listener": f"127.0.0.1:{node.http_port}", **node.extra}
    return node


@contextlib.contextmanager
def console_broker(properties: dict | None = None, has_logins: bool = False) -> Iterator[Broker]:
    """A running broker in a temporary directory. With logins, it has the authorizer and the users of `add_logins`."""
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home:
        broker = Broker(home, "yeoul", properties)
        with add_console(add_logins(broker) if has_logins else broker):
            wait_for_console(broker)
            yield broker


def wait_for_console(node: Broker) -> None:
    wait_until(lambda: Browser(node).request("GET", "/api/v1").status != 503, SECONDS_MAX, "the console has started")


class Element:
    """An element of a page. `element["href"]` is an attribute."""

    def __init__(self, tag: str, attributes: Attributes) -> None:
        self.tag, self.attributes, self.children = tag, dict(attributes), []

    def __getitem__(self, name: str) -> str | None:
        return self.attributes.get(name)

    def all(self, tag: str | None = None, **attributes: str) -> list["Element"]:
        """The descendants with this tag and these attributes."""
        found = []
        for child in self.children:
            if isinstance(child, Element):
                if tag in (None, child.tag) and all(child[name] == value for name, value in attributes.items()):
                    found.append(child)
                found += child.all(tag, **attributes)
        return found

    def one(self, tag: str | None = None, **attributes: str) -> "Element":
        """The first descendant with this tag and these attributes. Fails if there is none."""
        found = self.all(tag, **attributes)
        check(found, f"no element {tag or ''} {attributes} in: {self.text}")
        return found[0]

    def characters(self) -> str:
        """The visible text, with its own line breaks."""
        inner = "".join(child if isinstance(child, str) else child.characters() for child in self.children)
        return "" if "hidden" in self.attributes else inner if self.tag in INLINE else f" {inner} "

    @property
    def text(self) -> str:
        """The visible text on one line."""
        return re.sub(r"\s+", " ", self.characters()).strip()

    def rows(self) -> list[list[str]]:
        """The texts of the cells in the body of a table."""
        return [
            [cell.text for cell in row.children if isinstance(cell, Element)] for row in self.one("tbody").all("tr")
        ]

    def fields(self) -> dict[str, str]:
        """The values that a form would send."""

        def is_sent(field: Element) -> bool:
            is_unchecked = field["type"] in ("checkbox", "radio") and "checked" not in field.attributes
            return bool(field["name"]) and not is_unchecked

        values = {field["name"]: field["value"] or "" for field in self.all("input") if is_sent(field)}
        values |= {field["name"]: "".join(field.children).removeprefix("\n") for field in self.all("textarea")}
        for field in self.all("select"):
            option = max(field.all("option"), key=lambda option: "selected" in option.attributes)
            values[field["name"]] = option.attributes.get("value", option.text)
        return values


class Parser(HTMLParser):
    """Builds the elements. Fails if a tag is not closed."""

    def __init__(self) -> None:
        super().__init__()
        self.open = [Element("document", [])]

    def handle_starttag(self, tag: str, attributes: Attributes) -> None:
        element = Element(tag, attributes)
        self.open[-1].children.append(element)
        if tag not in WITHOUT_END:
            self.open.append(element)

    def handle_endtag(self, tag: str) -> None:
        check(self.open.pop().tag == tag, f"</{tag}> closes another element")

    def handle_data(self, data: str) -> None:
        self.open[-1].children.append(data)


class Answer:
    """A response."""

    def __init__(self, path: str, response: http.client.HTTPResponse) -> None:
        self.path, self.status, self.headers, self.body = path, response.status, response.headers, response.read()

    def expect(self, status: int) -> Self:
        """Fails unless the response has this status."""
        check(
            self.status == status,
            f"{self.path} has status {self.status}, not {status}: {self.body[-1500:].decode(errors='replace')}",
        )
        return self

    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def page(self) -> Element:
        """The root of the elements."""
        parser = Parser()
        parser.feed(self.body.decode())
        return parser.open[0]

    @property
    def text(self) -> str:
        """The visible text of the page, without header and footer."""
        return self.page.one("main").text

    def says(self, *texts: str) -> Self:
        """Fails unless the page shows all texts."""
        shown = self.text
        check(
            all(text in shown for text in texts),
            f"{self.path} lacks {[text for text in texts if text not in shown]}: {shown}",
        )
        return self


class Browser:
    """A client of a node's console. `headers` are part of each request."""

    def __init__(
        self, node: Any, headers: Headers | None = None, address: str = "127.0.0.1", tls: ssl.SSLContext | None = None
    ) -> None:
        """`node` is anything with an `http_port`. The requests come from `address`."""
        self.port, self.headers, self.cookies, self.address, self.tls = node.http_port, headers or {}, {}, address, tls

    def request(
        self, method: str, path: str, body: str | bytes | None = None, headers: Headers | None = None
    ) -> Answer:
        """Sends one request, and follows no redirect."""
        cookies = (
            {"Cookie": "; ".join(f"{name}={value}" for name, value in self.cookies.items())} if self.cookies else {}
        )
        kind, options = (
            (http.client.HTTPSConnection, {"context": self.tls}) if self.tls else (http.client.HTTPConnection, {})
        )
        with contextlib.closing(
            kind("127.0.0.1", self.port, timeout=SECONDS_MAX, source_address=(self.address, 0), **options)
        ) as connection:
            connection.request(method, path, body, {**cookies, **self.headers, **(headers or {})})
            answer = Answer(path, connection.getresponse())
        for line in answer.headers.get_all("Set-Cookie", []):
            self.cookies |= {name: cookie.value for name, cookie in SimpleCookie(line).items()}
        self.cookies = {name: value for name, value in self.cookies.items() if value}
        return answer

    def follow(self, answer: Answer) -> Answer:
        """The response at the end of all redirects."""
        return (
            self.follow(self.request("GET", answer.headers["Location"].partition("#")[0]))
            if answer.status == 303
            else answer
        )

    def get(self, path: str, status: int = 200) -> Answer:
        """Opens a page, and checks the status after all redirects."""
        return self.follow(self.request("GET", path)).expect(status)

    def post(self, path: str, fields: dict, headers: Headers | None = None) -> Answer:
        """Sends exactly these fields, and follows no redirect."""
        return self.request(
            "POST",
            path,
            urllib.parse.urlencode(fields),
            {"Content-Type": "application/x-www-form-urlencoded", **(headers or {})},
        )

    def submit(self, answer: Answer, button: str, status: int = 200, **values: object) -> Answer:
        """Fills in the form with this button, and sends it. Returns the resulting page."""
        forms = [
            (form, found) for form in answer.page.all("form") for found in form.all("button") if found.text == button
        ]
        check(forms, f"{answer.path} has no button {button}: {answer.text}")
        form, pressed = forms[0]
        fields = {**form.fields(), **({pressed["name"]: pressed["value"]} if pressed["name"] else {}), **values}
        action = urllib.parse.urljoin(answer.path, form["action"] or "")
        if form["method"] == "post":
            return self.follow(self.post(action, fields)).expect(status)
        return self.get(f"{action.partition('?')[0]}?{urllib.parse.urlencode(fields)}", status)

    def sign_in(self, user: str, password: str | None = None) -> Self:
        """Signs in with the form, and returns this browser."""
        self.submit(self.get("/login"), "Sign in", name=user, password=password or f"{user}-secret")
        return self

    def api(self, path: str, method: str = "GET", body: object = None, status: int = 200) -> Any:
        """Calls `/api/v1` + path, checks the status, and returns the JSON."""
        text = None if body is None else json.dumps(body)
        return self.request(method, "/api/v1" + path, text, {"Content-Type": "application/json"}).expect(status).json()


def basic(user: str, password: str | None = None) -> Headers:
    """The header of HTTP Basic."""
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password or f'{user}-secret'}".encode()).decode()}
