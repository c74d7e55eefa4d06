"""embed_documents across two kills against sentence-transformers, and search_service on its output."""

import json
import os
import random
import re
import signal
import subprocess
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy
from harness import PEERD, Process, peerd, run_case, until
from sentence_transformers import SentenceTransformer
from support import BIN, SENTENCE_MODEL, TOP, converted, deploy, run, start_daemons

COUNT = int(os.environ.get("COVEY_TEST_DOCUMENTS", "10000"))
ODD = ["", " \n\t", "Crème brûlée in São Paulo", "東京は日本の首都です", "Привет, мир", "one\r\n\r\ntwo", "a [SEP] b", "word " * 50000]
ANSWER = "Sourdough bread rises because wild yeast ferments the flour."


def write_documents():
    """Returns the text of each file. Most are passages of the manual, and some are longer than the model takes."""
    chance = random.Random(1)
    words = " ".join(page.read_text() for page in sorted(TOP.glob("docs/*/*.md"))).split()
    texts = [*ODD, f"Notes from the kitchen.\n\n{ANSWER}\n\nThe oven needs cleaning."]
    while len(texts) < COUNT:
        start = chance.randrange(len(words) - 500)
        texts.append(" ".join(words[start:start + 3 + int(min(chance.lognormvariate(2.4, 0.9), 400))]))
    documents = {}
    for number, text in enumerate(texts):
        file = Path(f"documents/{number % 7}/é {number}.txt").absolute()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text.encode(chance.choice(["utf-8"] * 8 + ["utf-8-sig", "utf-16"])))
        documents[str(file)] = text
    return documents


def finished_parts():
    return {file.name: file.stat().st_ino for file in Path().glob("**/*.parquet") if not file.name.startswith("_attempt")}


def embed(model):
    """A worker is killed, and then the whole job."""
    command = [PEERD, "run", "-n", "2", "--threads", "1", BIN / "embed_documents", model, "documents", "embeddings"]
    job = Process(*command)
    until(finished_parts)
    peers = Path(f"/proc/{job.child.pid}/task/{job.child.pid}/children").read_text().split()
    os.kill(max(map(int, peers)), signal.SIGKILL)
    job.expect("(was lost)")
    count = len(finished_parts())
    until(finished_parts, lambda parts: len(parts) > count)
    job.kill()
    kept = finished_parts()
    assert not list(Path("embeddings").glob("*.parquet"))
    assert re.search(r"\d+ ?%", run(*command)), "no progress was shown"
    final = finished_parts()
    print(f"{len(set(kept.values()) & set(final.values()))} of {len(final)} parts were kept")
    assert 0 < len(set(kept.values()) & set(final.values())) < len(final)


def search(url, query):
    with urllib.request.urlopen(f"{url}/search?q={urllib.parse.quote(query)}", timeout=240) as response:
        return json.load(response)


def check_search(model, reference):
    start_daemons(1)
    peerd("volume", "put", "index", "embeddings", "embeddings")
    peerd("volume", "put", "index", str(model), "model.gguf")
    url = deploy("search", "--min", "1", "-n", "2", "--volume", "index=index:ro", BIN / "search_service",
                 "index/model.gguf", "index/embeddings", "{port}")
    queries = ["What makes dough rise?", "how do peers find each other", "évincer un nœud", *(f"retry number {n}" for n in range(20))]
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda query: search(url, query), queries))
    assert results[0][0]["paragraph"] == ANSWER, results[0]
    for query, hits in zip(queries, results):
        scores = [hit["score"] for hit in hits]
        assert len(hits) == 10 and scores == sorted(scores, reverse=True)
        expected = reference.encode([hit["paragraph"] for hit in hits]) @ reference.encode(query)
        assert numpy.allclose(scores, expected, atol=0.01), (query, scores, expected)


def embeddings():
    model = converted(SENTENCE_MODEL, "sentence")
    documents = write_documents()
    embed(model)
    rows = json.loads(subprocess.check_output([TOP / "build/tools/duckdb/bin/duckdb", "-c",
                                               "COPY (FROM 'embeddings/*.parquet') TO '/dev/stdout' (FORMAT json, ARRAY)"]))
    assert sorted((row["path"], row["text"]) for row in rows) == sorted(documents.items())
    reference = SentenceTransformer(SENTENCE_MODEL)
    expected = reference.encode([row["text"] for row in rows], normalize_embeddings=True)
    cosines = (expected * numpy.array([row["embedding"] for row in rows])).sum(axis=1)
    print(f"lowest cosine of {len(rows)} documents: {cosines.min():.6f}")
    assert cosines.min() >= 0.999, [(cosines[at], rows[at]["text"][:200]) for at in cosines.argsort()[:10]]
    check_search(model, reference)


run_case(embeddings)
