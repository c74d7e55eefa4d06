"""Fine-tunes a chat model with Transformers' Trainer. It knows nothing of covey, and runs under torchrun as well.

Each line of DATA is {"messages": [{"role": "user", "content": "..."}, {"role": "assistant", "content": "..."}]}. The model learns the
last message of each. Every tenth line is held out.
"""

import argparse
import json
from pathlib import Path

import torch
from transformers import AutoModelForCausalLM, AutoTokenizer, DataCollatorForSeq2Seq, Trainer, TrainingArguments

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("data", type=Path)
parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct", help="a name at Hugging Face, or a folder")
parser.add_argument("--checkpoints", type=Path, default="checkpoints")
parser.add_argument("--output", type=Path, default="tuned")
parser.add_argument("--steps", type=int, default=200)
parser.add_argument("--save-steps", type=int, default=50)
parser.add_argument("--batch-size", type=int, default=4, help="of each rank")
options = parser.parse_args()

# Trainer resumes several CPU ranks on the device "cpu:0", which torch.load does not know.
torch.serialization.register_package(11, lambda _: None, lambda storage, device: storage if device.startswith("cpu:") else None)

tokenizer = AutoTokenizer.from_pretrained(options.model)
tokenizer.pad_token = tokenizer.pad_token or tokenizer.eos_token


def encode(messages: list[dict[str, str]]) -> dict[str, list[int]]:
    prompt = tokenizer.apply_chat_template(messages[:-1], add_generation_prompt=True, return_dict=False)
    whole = tokenizer.apply_chat_template(messages, return_dict=False)
    return {"input_ids": whole, "labels": [-100] * len(prompt) + whole[len(prompt):]}


rows = [encode(json.loads(line)["messages"]) for line in options.data.read_bytes().splitlines() if line.strip()]
trainer = Trainer(
    AutoModelForCausalLM.from_pretrained(options.model, dtype=torch.float32),
    TrainingArguments(str(options.checkpoints), max_steps=options.steps, save_steps=options.save_steps, save_total_limit=2,
                      per_device_train_batch_size=options.batch_size, learning_rate=1e-4, optim="adafactor", logging_steps=1,
                      use_cpu=not torch.cuda.is_available(), ddp_find_unused_parameters=False, disable_tqdm=True, report_to="none"),
    DataCollatorForSeq2Seq(tokenizer),
    train_dataset=[row for index, row in enumerate(rows) if index % 10 != 0],
    eval_dataset=rows[::10],
    processing_class=tokenizer,
)

# Trainer writes trainer_state.json last, so a checkpoint that has it is complete.
complete = [state.parent for state in options.checkpoints.glob("checkpoint-*/trainer_state.json") if state.stat().st_size > 0]
latest = max(complete, key=lambda folder: int(folder.name.rpartition("-")[2]), default=None)
before = trainer.evaluate()["eval_loss"]
if trainer.is_world_process_zero():
    print(f"{trainer.args.world_size} ranks start from {latest or options.model}")
trainer.train(resume_from_checkpoint=str(latest) if latest else None)
after = trainer.evaluate()["eval_loss"]
trainer.save_model(str(options.output))
if trainer.is_world_process_zero():
    print(f"held-out loss: {before:.4f} before, {after:.4f} after")
