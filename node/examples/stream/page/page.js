// Shows the newest answer of the room, and counts by the words' numbers what is missed or doubled.

import { ask, read } from "./room.js";

const at = (id) => document.getElementById(id);
const { cluster, model } = await post("setup");
const socket = io(cluster, { transports: ["websocket"] });

let answer = null;
let last = 0;
let missed = 0;
let doubled = 0;

read(socket, "answers", ["question", "word", "end"], (how, event, body) => {
  if (event === "question") start(body);
  else if (body.answer !== answer) return;
  else if (event === "word") add(how, body);
  else end(body.trouble);
});

function start(question) {
  answer = question.answer;
  last = missed = doubled = 0;
  at("question").textContent = question.text;
  showSource(question.model);
  at("text").replaceChildren();
  at("text").ariaBusy = "true";
  at("trouble").textContent = "";
  showCount();
}

function add(how, { number, text }) {
  if (number > last) missed += number - last - 1;
  else doubled += 1;
  last = Math.max(last, number);
  const main = at("main");
  const follows = main.scrollHeight - main.scrollTop - main.clientHeight < 40;
  if (at("text").lastChild?.dataset.how !== how) begin(how);
  at("text").lastChild.append(text);
  if (follows) main.scrollTop = main.scrollHeight;
  showCount();
}

// The next words came in another way than those before; style.css shows how.
function begin(how, note = "") {
  const part = document.createElement("span");
  Object.assign(part.dataset, { how, note });
  at("text").append(part);
}

function end(trouble) {
  at("text").ariaBusy = "false";
  at("trouble").textContent = trouble;
}

function showSource(name) {
  at("source").textContent = name
    ? `The answers come from ${name}.`
    : "No model is set up: the answer is always the same text, word by word.";
}

function showCount() {
  at("word").textContent = last;
  at("faults").textContent = `${missed} missed · ${doubled} duplicated`;
}

socket.on("connect", async () => {
  const here = await ask(socket, "whereami");
  if (!here) return;
  at("node").textContent = `Node ${here.node}`;
  at("kill").textContent = `Kill node ${here.node}`;
  at("kill").title = `kill -9 ${here.pid}`;
  at("kill").onclick = () => post("kill", here.node);
  at("kill").disabled = false;
});

socket.on("disconnect", () => {
  if (at("text").ariaBusy === "true") begin("missed", `${at("node").textContent} is gone`);
  at("node").textContent = "No node";
  at("kill").disabled = true;
});

at("form").onsubmit = (event) => {
  event.preventDefault();
  post("ask", at("ask").value);
  at("ask").value = "";
};

async function post(action, body = null) {
  const answer = await fetch(action, { method: "POST", body: JSON.stringify(body) });
  return answer.json();
}

showSource(model);
