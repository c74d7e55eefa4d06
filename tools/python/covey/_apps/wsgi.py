"""Completes uvicorn's WSGI server, which gives a chunked request no length and never closes a response."""

import io
from collections.abc import Callable, Iterable, Iterator
from typing import Any

Application = Callable[[dict[str, Any], Any], Iterable[bytes]]


def completed(application: Application) -> Application:
    def serve(environ: dict[str, Any], start_response: Any) -> Iterator[bytes]:
        if environ.pop("HTTP_TRANSFER_ENCODING", None) or not environ.get("CONTENT_LENGTH"):
            body = environ["wsgi.input"].read()
            environ |= {"wsgi.input": io.BytesIO(body), "CONTENT_LENGTH": str(len(body))}
        response = application(environ, start_response)
        try:
            yield from (each for each in response)  # which, unlike the response itself, may be closed twice
        finally:
            if hasattr(response, "close"):
                response.close()

    return serve
