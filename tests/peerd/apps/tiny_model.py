"""Writes a model of random weights for llama.cpp: tiny_model.py FILE"""

import sys

import gguf
import numpy


def write_tiny_model(file):
    words = [b"<unk>", b"<s>", b"</s>", *(b"<0x%02X>" % each for each in range(256)), *(b"w%d" % each for each in range(61))]
    writer, chance = gguf.GGUFWriter(file, "llama"), numpy.random.default_rng(1)
    for name, value in (("context_length", 512), ("embedding_length", 32), ("block_count", 1), ("feed_forward_length", 32), ("head_count", 1),
                        ("layer_norm_rms_eps", 1e-5), ("tokenizer_model", "llama"), ("token_list", words), ("token_scores", [0.0] * 320),
                        ("token_types", [2, 3, 3] + [6] * 256 + [1] * 61)):
        getattr(writer, "add_" + name)(value)
    shapes = {"token_embd": (320, 32), "output": (320, 32), "output_norm": (32,), "blk.0.attn_norm": (32,), "blk.0.ffn_norm": (32,)}
    shapes |= {f"blk.0.{name}": (32, 32) for name in ("attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down")}
    for name, shape in shapes.items():
        weights = chance.normal(size=shape).astype(numpy.float32)
        if name == "output":
            weights[:259] = 0  # so that it writes whole words
        writer.add_tensor(name + ".weight", weights)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


if __name__ == "__main__":
    write_tiny_model(sys.argv[1])
