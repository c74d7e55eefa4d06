"""Adds the embedding of its column "text" to each row of a Parquet file, with a pool of pretrained models.

usage: python embed_parquet.py INPUT OUTPUT [MODEL]. Needs pyarrow, and what encoder.py needs.
On a cluster: peerd run --address HOST --working-dir . python embed_parquet.py ... Only the script's host needs the two files.
"""

import covey  # first, because a worker runs the script up to here

# isort: split
import os
import sys

import pyarrow as pa
import pyarrow.parquet as pq

BATCH_SIZE = 32


@covey.remote(cores=1)
class Embedder:
    def __init__(self, model: str) -> None:
        from encoder import Encoder

        self.encoder = Encoder(model)
        print("a model runs on", covey.context().worker)

    def embed(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        vectors = self.encoder.embed(rows["text"].to_pylist())
        return rows.append_column("embedding", pa.FixedSizeListArray.from_arrays(vectors.ravel(), vectors.shape[1]))


def main(source: str, target: str, model: str = "Xenova/all-MiniLM-L6-v2") -> None:
    file, writer, done = pq.ParquetFile(source), None, 0
    # The pool replaces a lost model, and repeats its batch. The map reads ahead only as far as the pool can work.
    with covey.Pool(Embedder, len(covey.workers()), args=[model]) as pool:
        for rows in pool.embed.map_as_completed(file.iter_batches(BATCH_SIZE)):
            writer = writer or pq.ParquetWriter(target + ".part", rows.schema)
            writer.write_batch(rows)
            done += len(rows)
            print(f"{done} of {file.metadata.num_rows} rows", flush=True)
    if writer is None:
        sys.exit(f"{source} has no rows")
    writer.close()
    os.replace(target + ".part", target)


main(*sys.argv[1:])
