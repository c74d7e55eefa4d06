// The theme's search reads a leading dash as "without this word", so a flag such as --max-restarts would find nothing.
// The queries go to a worker; this takes those dashes out on the way.
{
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message, ...rest) {
    const isQuery = typeof message?.data === "string";
    post.call(this, isQuery ? { ...message, data: message.data.replace(/(^|\s)-+/g, "$1") } : message, ...rest);
  };
}
