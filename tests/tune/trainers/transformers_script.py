"""An ordinary script for the Trainer of Transformers. With --load, it prints the evaluation loss of a checkpoint."""

import argparse

import torch
from transformers import BertConfig, BertForSequenceClassification, Trainer, TrainingArguments


def examples(seed):
    generator = torch.Generator().manual_seed(seed)
    rows = torch.randint(0, 30, (48, 6), generator=generator)
    return [{"input_ids": row, "labels": int(row[0] + torch.randint(0, 20, (), generator=generator) > 24)} for row in rows]


parser = argparse.ArgumentParser()
parser.add_argument("--rate", type=float, default=0.01)
parser.add_argument("--load")
args = parser.parse_args()
config = BertConfig(vocab_size=30, hidden_size=16, num_hidden_layers=1, num_attention_heads=2, intermediate_size=16)
model = BertForSequenceClassification.from_pretrained(args.load) if args.load else BertForSequenceClassification(config)
settings = TrainingArguments(
    "out", learning_rate=args.rate, num_train_epochs=6, per_device_train_batch_size=16, eval_strategy="epoch", save_strategy="epoch"
)
trainer = Trainer(model, settings, train_dataset=examples(0), eval_dataset=examples(1))
if args.load:
    print(trainer.evaluate()["eval_loss"])
else:
    trainer.train()
